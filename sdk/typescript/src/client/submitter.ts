// Sends jobs in bulk submits. A submit is the JSON text of a SubmitJobRequest's fields, without braces. If it has an
// idempotency key, that is its first field.
import { createHash, randomBytes } from 'node:crypto';
import { ChronosError } from '../common/errors';
import { withUpgradeAdvice } from '../common/release';
import { backoffMs, RETRY_MS_MIN, sleep, Transient } from '../common/transport';
import { withSdkNames } from '../common/validate';

export interface Accepted {
  job_id: string;
  existing?: boolean;
  job_ids?: string[];
  warnings?: string[];
}

export type Submitted = Accepted | ChronosError;

type BulkResult = Accepted & {
  code?: number;
  message: string;
  reason?: string;
  retry_after_ms?: number;
  holder_id?: string;
  existing_job_id?: string;
};

/** Sends a POST request with retries until the deadline, and returns the body of the response. */
type Post = (path: string, body: string, deadline: number) => Promise<string>;

interface TimeLimit {
  deadline: number;
  /** If this method exists, it is called when the cluster has accepted or rejected a job. */
  extend?(): void;
  /** If this is true, no request follows one that met a full queue. The remaining jobs get the error `full`. */
  isOrdered?: boolean;
  full?: Submitted | undefined;
}

interface Caller {
  limit: TimeLimit;
  /** If the job replaces or waits for others, this is its unique key. */
  key?: string | undefined;
  resolve: (result: Submitted) => void;
}

/** A key with this prefix expires early, and does not exempt its job from retention. */
export const AUTO_KEY_PREFIX = '~auto:';
const BULK_JOBS_MAX = 1000;
const BULK_CHARACTERS_MAX = 1 << 20;
const CONCURRENT_REQUESTS_MAX = 4;
/** The name and the HTTP status of each numeric code. */
const CODES = (
  'OK:200 CANCELLED:499 UNKNOWN:500 INVALID_ARGUMENT:400 DEADLINE_EXCEEDED:504 NOT_FOUND:404 ALREADY_EXISTS:409 ' +
  'PERMISSION_DENIED:403 RESOURCE_EXHAUSTED:429 FAILED_PRECONDITION:409 ABORTED:409 OUT_OF_RANGE:400 ' +
  'UNIMPLEMENTED:501 INTERNAL:500 UNAVAILABLE:503 DATA_LOSS:500 UNAUTHENTICATED:401'
).split(' ');

/** Returns the job of a result, or throws its error. */
export function accepted(result: Submitted = new ChronosError('UNKNOWN', 'no result')): Accepted {
  if (result instanceof ChronosError) throw result;
  return result;
}

/** Returns the job, or the error that a single submit would have thrown. */
export function submittedOf(result: BulkResult): Submitted {
  return result.code ? errorOf(result) : result;
}

/** Returns the error of one item of a bulk call. */
export function errorOf(result: Omit<BulkResult, keyof Accepted>): ChronosError {
  const [code = 'UNKNOWN', status = '500'] = CODES[result.code ?? -1]?.split(':') ?? [];
  const reason = result.reason ?? '';
  const isTransient = ['503', '504'].includes(status) || (status === '429' && reason !== 'queue-full');
  if (!isTransient) {
    return new ChronosError(code, withUpgradeAdvice(result.message), reason, Number(status), result.holder_id, result.existing_job_id);
  }
  const error = new Transient(code, result.message, reason, Number(status));
  error.retryAfterMs = result.retry_after_ms ?? 0;
  return error;
}

/** Returns the job that an idempotency key has created with another request, if that is why a submit failed. */
export function conflictingJob(result: Submitted | undefined): string | undefined {
  return result instanceof ChronosError && result.existingJobId ? result.existingJobId : undefined;
}

export function isFull(result: Submitted): boolean {
  return result instanceof ChronosError && result.reason === 'queue-full';
}

/** Returns the index after the last submit that fits into a request that begins at `start`. */
function requestEnd(submits: readonly string[], start: number): number {
  let end = start;
  for (let size = 0; end < submits.length && end - start < BULK_JOBS_MAX; end++) {
    size += submits[end]?.length ?? 0;
    if (size > BULK_CHARACTERS_MAX && end > start) break;
  }
  return end;
}

/** Returns the key of the job at `index` in a bulk submit with `key`. The cluster stores 1,000 of them as one. */
export function bulkKey(key: string, index: number): string {
  const hash = createHash('sha256').update(`${Math.floor(index / BULK_JOBS_MAX)}:${key}`);
  return `batch-${hash.digest('hex').slice(0, 32)}-${index % BULK_JOBS_MAX}`;
}

export class Submitter {
  private readonly waiting: string[] = [];
  private readonly callers: Caller[] = [];
  private readonly keyPrefix = `${AUTO_KEY_PREFIX}${randomBytes(12).toString('base64url')}`;
  private keys = 0;
  private senders = 0;
  /** This is settled when all calls of `inTurn` have finished. */
  private lastTurn: Promise<unknown> = Promise.resolve();
  /** These single submits share the last turn, which has not started. */
  private nextGroup: { submits: string[]; callers: Caller[] } | undefined;

  /** If `keysInAnyScope` is true, the keys of the jobs also match those that the other kind of token has stored. */
  constructor(
    private readonly post: Post,
    private readonly keysInAnyScope = false,
  ) {}

  newKey(): string {
    return `${this.keyPrefix}${(this.keys++).toString(36)}`;
  }

  /** Returns the request for a submit that is sent on its own. It gets the key `key` unless it has one. */
  request(submit: string, key = this.newKey()): string {
    return submit.startsWith('"idempotency_key"') ? `{${submit}}` : `{"idempotency_key":"${key}",${submit}}`;
  }

  /**
   * Runs an operation after the earlier ones have finished. Jobs that replace or wait for others are sent in turn,
   * because a repeated or slow request could otherwise arrive after a newer job.
   */
  inTurn<T>(operation: () => Promise<T>): Promise<T> {
    const result = this.lastTurn.then(operation);
    this.lastTurn = result.catch(() => undefined);
    this.nextGroup = undefined;
    return result;
  }

  /** Submits one job. Concurrent calls share requests. `key` is as in Caller. */
  one(submit: string, deadline: number, key?: string): Promise<Submitted> {
    return new Promise((resolve) => {
      if (key) {
        const group = this.nextGroup ?? this.newGroup();
        group.submits.push(submit);
        group.callers.push({ limit: { deadline }, key, resolve });
        return;
      }
      this.waiting.push(submit);
      this.callers.push({ limit: { deadline }, resolve });
      if (this.waiting.length % BULK_JOBS_MAX === 1 && this.senders < CONCURRENT_REQUESTS_MAX) {
        this.senders++;
        queueMicrotask(() => void this.sendWaiting());
      }
    });
  }

  /**
   * Submits jobs in order, in as many requests as their number and size require. Each request gets a new deadline,
   * unless the previous one has used up its time without any progress. `keys` is as for `one`.
   */
  async many(
    submits: readonly string[],
    keys: readonly (string | undefined)[],
    newDeadline: () => number,
    isOrdered: boolean,
  ): Promise<Submitted[]> {
    const results: Submitted[] = [];
    const extend = (): void => void (limit.deadline = newDeadline());
    const limit: TimeLimit = { deadline: newDeadline(), extend, isOrdered };
    const callers = submits.map((_, i) => ({ limit, key: keys[i], resolve: (result: Submitted) => (results[i] = result) }));
    const send = (): Promise<void> => this.deliverAll(submits, callers);
    await (keys.some(Boolean) ? this.inTurn(send) : send());
    return results;
  }

  /** Submits jobs in one request, because they name each other by position. */
  together(submits: readonly string[], deadline: number): Promise<Submitted[]> {
    return this.send(this.requests(submits), { deadline }, false);
  }

  private newGroup(): { submits: string[]; callers: Caller[] } {
    const group = { submits: [], callers: [] };
    void this.inTurn(() => {
      if (this.nextGroup === group) this.nextGroup = undefined;
      return this.deliverAll(group.submits, group.callers);
    });
    return (this.nextGroup = group);
  }

  private async deliverAll(submits: readonly string[], callers: readonly Caller[]): Promise<void> {
    for (let start = 0, end; start < submits.length; start = end) {
      end = requestEnd(submits, start);
      await this.deliver(submits.slice(start, end), callers.slice(start, end));
    }
  }

  private requests(submits: readonly string[]): string[] {
    // The cluster stores the keys that differ only after the slash in one record.
    const key = this.newKey();
    return submits.map((submit, i) => this.request(submit, `${key}/${i}`));
  }

  /** Sends a bulk submit, and repeats each job that failed temporarily until its deadline. The earliest is first. */
  private async deliver(submits: readonly string[], callers: Caller[]): Promise<void> {
    let requests = this.requests(submits);
    for (let failures = 1; callers[0]; failures++) {
      const results = await this.send(requests, callers[0].limit, true);
      const now = performance.now();
      let delayMs = backoffMs(failures, 1000);
      const lastAccepted = new Map<string | undefined, number>();
      results.forEach((result, i) => {
        if (callers[i]?.key && !(result instanceof ChronosError)) lastAccepted.set(callers[i].key, i);
      });
      const repeats = results.map((result, i) => {
        // A job is not repeated after a newer one with its key was accepted.
        const isNewest = (lastAccepted.get(callers[i]?.key) ?? i) <= i;
        if (result instanceof Transient && isNewest && (callers[i]?.limit.deadline ?? 0) - now > 2 * RETRY_MS_MIN) {
          delayMs = Math.max(delayMs, result.retryAfterMs);
          return true;
        }
        callers[i]?.resolve(result);
        return false;
      });
      requests = requests.filter((_, i) => repeats[i]);
      callers = callers.filter((_, i) => repeats[i]);
      if (callers[0]) await sleep(Math.min(delayMs, (callers[0].limit.deadline - now) / 2));
    }
  }

  /**
   * Sends one request. If the node rejects the request as a whole and `maySplit` is true, each half is sent on its own,
   * so that an invalid job does not affect the others.
   */
  private async send(requests: readonly string[], limit: TimeLimit, maySplit: boolean): Promise<Submitted[]> {
    const { full } = limit;
    if (full) return requests.map(() => full);
    let results: Submitted[];
    try {
      results = await this.exchange(requests, limit.deadline);
    } catch (cause) {
      const error = cause instanceof ChronosError ? cause : new ChronosError('UNKNOWN', String(cause));
      const half = requests.length >> 1;
      if (maySplit && half > 0 && [400, 413].includes(error.status)) {
        limit.extend?.();
        const first = await this.send(requests.slice(0, half), limit, true);
        return [...first, ...(await this.send(requests.slice(half), limit, true))];
      }
      results = requests.map(() => error);
    }
    if (results.some((result) => !(result instanceof Transient))) limit.extend?.();
    if (limit.isOrdered) limit.full = results.find(isFull);
    return results.map((result, i) => (result instanceof ChronosError ? withSdkNames(result, requests[i] ?? '{}') : result));
  }

  private async exchange(requests: readonly string[], deadline: number): Promise<Submitted[]> {
    if (requests.length === 1 && !this.keysInAnyScope) return [JSON.parse(await this.post('/v1/jobs', requests.join(), deadline)) as Accepted];
    // The brackets are added before the join, because V8 would otherwise copy the whole text again.
    const parts = requests.with(0, `{${this.keysInAnyScope ? '"keys_in_any_scope":true,' : ''}"jobs":[${requests[0] ?? ''}`);
    parts.push(`${parts.pop() ?? ''}]}`);
    const text = await this.post('/v1/jobs/batch', parts.join(), deadline);
    const { results } = JSON.parse(text) as { results: BulkResult[] };
    if (results.length !== requests.length) throw new Error('the response does not have a result for each job');
    return results.map(submittedOf);
  }

  private async sendWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const count = requestEnd(this.waiting, 0);
      await this.deliver(this.waiting.splice(0, count), this.callers.splice(0, count));
    }
    this.senders--;
  }
}
