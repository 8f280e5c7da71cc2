// Scans an outbox, and moves its rows to the cluster page by page. The rules are those of
// sdk/python/chronos_tasks/outbox/_relay.py, which gives their reasons, so relays in both languages can share a table.
import type { Client } from '../client/client';
import type { ChronosError } from '../common/errors';
import { Transient } from '../common/transport';
import { blocked, type Entry, Plan, type Planned } from './plan';
import { clip, submitRows } from './rows';
import type { Failure, Row, Table } from './table';

const PAGE_ROWS = 500;
/** While a page has at most LIGHT_PAGE characters, the next one can have BACKLOG_ROWS rows, and can be read in advance. */
const LIGHT_PAGE = 4 << 20;
const BACKLOG_ROWS = 1000;
/** A scan reads this many pages, in addition to the rows that must wait. */
const SCAN_PAGES = 100;
/** The time between two scans is this multiple of a scan's duration, so scans take a constant share of the relay's time. */
const SCAN_SPACING = 5;
const POLL_MS = 200;
const POLL_MAX_MS = 5000;
/** Full pages can delay the next scan by this much. */
const BACKLOG_DELAY_MS = 1000;
/** A relay replaces its connection at this interval, because the database's address may lead to a new primary by then. */
const CONNECTION_AGE_MS = 30_000;
const REPORT_MS = { first: 1000, later: 30_000 };
const MESSAGE_BYTES = 1024;
/** The seconds until a row is tried again: after its first failure, while its queue is full, and otherwise. */
const RETRY_S = { first: 1, full: 5, rejected: 30 };
/** A row with such an error may well be valid. */
const TEMPORARY_ERROR = /^(UNAVAILABLE|RESOURCE_EXHAUSTED)/;

interface Page {
  rounds: Planned[][];
  rows: Map<string, Row>;
  isLight: boolean;
}

/** The outcome of a page. */
interface Outcome {
  stored: Entry[];
  failures: Failure[];
  /** The keys are those of the rows. */
  errors: Map<string, ChronosError>;
}

/** Returns the seconds until a row is tried again, or null if it is suspended until an operator resumes it. */
function retryDelay(entry: Entry, error: ChronosError): number | null {
  // If another job has the idempotency key, a retry would succeed when the key expires, and create a duplicate.
  if (error.code === 'ALREADY_EXISTS' && !error.holderId) return null;
  if (error instanceof Transient || entry.error === null) return RETRY_S.first;
  return TEMPORARY_ERROR.test(error.code) ? RETRY_S.full : RETRY_S.rejected;
}

/** @internal The errors of the database propagate. */
export class PageRelay {
  #entries: Entry[] = [];
  #waiting = 0;
  /** The pages start small, so that large rows on a slow connection cannot exceed the timeout every time. */
  #pageRows = 1;
  #nextReport = performance.now() + REPORT_MS.first;

  constructor(
    private readonly client: Client,
    private readonly log: (message: string) => void,
    private readonly signal?: AbortSignal,
  ) {}

  /** Returns a new plan, and true if it covers the whole table. Scans grow until they pass the waiting rows. */
  async #scan(table: Table, skipped?: Map<string, ChronosError>): Promise<[Plan, boolean]> {
    const limit = Math.min(this.#pageRows, PAGE_ROWS) * SCAN_PAGES + 2 * this.#waiting;
    this.#entries = await table.scan(limit);
    const plan = new Plan(this.#entries, skipped);
    this.#waiting = plan.waiting;
    return [plan, this.#entries.length < limit];
  }

  /** Returns the next page, or undefined if no page is left. */
  async #readPage(table: Table, plan: Plan): Promise<Page | undefined> {
    const rounds = plan.nextPage(this.#pageRows);
    if (rounds.length === 0) return undefined;
    const rows = await table.read(rounds.flat());
    let size = 0;
    for (const row of rows.values()) size += row.size;
    const isLight = size <= LIGHT_PAGE;
    this.#pageRows = Math.min(this.#pageRows * 8, isLight ? BACKLOG_ROWS : PAGE_ROWS);
    return { rounds, rows, isLight };
  }

  /** Submits the rows of a page, except those that must wait for an earlier row. It does not use the table. */
  async #submitPage(plan: Plan, { rounds, rows }: Page): Promise<Outcome> {
    for (const entry of rounds.flat()) {
      const row = rows.get(entry.key);
      if (!row || row.uniqueKey === entry.uniqueKey) continue;
      // The scan did not show the row's unique key, so only the next scan can find its place in the order.
      plan.hold(entry, row.uniqueKey);
      rows.delete(entry.key);
    }
    const errors = new Map<string, ChronosError>();
    const stored: Entry[] = [];
    const failures: Failure[] = [];
    for (const round of rounds) {
      const ready = [];
      for (const entry of round) {
        const row = rows.get(entry.key);
        if (row && !plan.isHeld(entry)) ready.push({ entry, submit: row.submit });
      }
      const rejected = await submitRows(this.client, ready, this.signal);
      for (const { entry } of ready) {
        const error = rejected.get(entry.key);
        if (error) {
          plan.hold(entry, entry.uniqueKey);
          errors.set(entry.key, error);
          failures.push({ entry, error: clip(`${error.code}: ${error.message}`, MESSAGE_BYTES), delay: retryDelay(entry, error) });
        } else {
          stored.push(entry);
        }
      }
    }
    return { stored, failures, errors };
  }

  /** Deletes the stored rows of a page, and postpones the failed ones. */
  async #record(table: Table, outcome: Outcome | undefined): Promise<void> {
    if (!outcome) return;
    await table.delete(outcome.stored);
    this.#logFailures(outcome.failures);
    await table.postpone(outcome.failures);
  }

  /**
   * Relays pages until a new scan is due, or the relay must stop. Returns false if the plan has no page. While a full page is
   * being submitted, the previous one is deleted and the next one is read.
   */
  async #relayUntil(table: Table, plan: Plan, nextPoll: number, pause: (ms: number) => Promise<boolean>): Promise<boolean> {
    let page = await this.#readPage(table, plan);
    if (!page) return false;
    let unrecorded: Outcome | undefined;
    while (page) {
      const isFull: boolean = page.isLight && (page.rounds[0]?.length ?? 0) >= PAGE_ROWS;
      let following: Page | undefined;
      if (isFull) {
        const reading = this.#record(table, unrecorded).then(() => this.#readPage(table, plan));
        [unrecorded, following] = await Promise.all([this.#submitPage(plan, page), reading]);
      } else {
        await this.#record(table, unrecorded);
        await this.#record(table, await this.#submitPage(plan, page));
        unrecorded = undefined;
      }
      if (performance.now() >= nextPoll + (isFull ? BACKLOG_DELAY_MS : 0) || !(await pause(0))) break;
      page = isFull ? following : await this.#readPage(table, plan);
    }
    await this.#record(table, unrecorded);
    return true;
  }

  #logFailures(failures: readonly Failure[]): void {
    const groups = new Map<string, { count: number; id: string }>();
    for (const { entry, error } of failures) {
      const group = groups.get(error) ?? { count: 0, id: entry.id };
      groups.set(error, { ...group, count: group.count + 1 });
    }
    for (const [message, { count, id }] of groups) this.log(`cannot submit outbox rows: ${count} from row ${id}: ${message}`);
  }

  /** Tries each row of the table once, unless it must wait. Returns the errors by row key. */
  async drain(table: Table): Promise<Map<string, ChronosError>> {
    const errors = new Map<string, ChronosError>();
    this.#pageRows = PAGE_ROWS;
    for (;;) {
      const [plan, isWhole] = await this.#scan(table, errors);
      if (isWhole && plan.waiting === this.#entries.length) return errors;
      for (let page; (page = await this.#readPage(table, plan)); ) {
        const outcome = await this.#submitPage(plan, page);
        await this.#record(table, outcome);
        for (const [key, error] of outcome.errors) errors.set(key, error);
      }
    }
  }

  /** Relays rows until the connection must be replaced, or until `pause` returns false. */
  async poll(table: Table, pause: (ms: number) => Promise<boolean>): Promise<void> {
    const end = performance.now() + CONNECTION_AGE_MS;
    for (let waitMs = 0; (await pause(waitMs)) && performance.now() < end; ) {
      const start = performance.now();
      const [plan, isWhole] = await this.#scan(table);
      const now = performance.now();
      let nextScan = now + (now - start) * SCAN_SPACING;
      if (now >= this.#nextReport) {
        this.#nextReport = now + REPORT_MS.later;
        this.#report();
      }
      const nextPoll = Math.max(nextScan, now + POLL_MS);
      if (!(await this.#relayUntil(table, plan, nextPoll, pause))) nextScan = nextPoll;
      // The backlog continues, and no row was scanned in vain.
      else if (!isWhole && plan.waiting === 0) nextScan = now;
      waitMs = Math.min(nextScan - performance.now(), POLL_MAX_MS);
    }
  }

  /** Logs the rows of the last scan that are suspended or follow a failed row. No submit would mention them again. */
  #report(): void {
    const suspended = this.#entries.filter((entry) => entry.error !== null && entry.wait === Infinity);
    const remedy = 'correct the cause in their column `error` and set `due` to now(), or delete them';
    if (suspended[0]) this.log(`outbox rows are suspended: ${suspended.length} from row ${suspended[0].id}; ${remedy}`);
    const pairs = blocked(this.#entries);
    if (!pairs[0]) return;
    const [first, cause] = pairs[0];
    const rows = `with the same unique key: ${pairs.length} from row ${first.id}`;
    if (TEMPORARY_ERROR.test(cause.error ?? '')) this.log(`outbox rows wait until the cluster can store an earlier row ${rows}; the relay retries row ${cause.id}`);
    else this.log(`outbox rows wait for a rejected row ${rows}; correct the cause in the column \`error\` of row ${cause.id}, or delete that row`);
  }
}
