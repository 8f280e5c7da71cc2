// The rule by which every relay chooses rows. It must stay equivalent to sdk/python/chronos_tasks/outbox/_plan.py, which gives
// its reasons: a row is submitted only when the jobs of all earlier rows with its unique key are stored.

/** A page takes at most this many calls, so that a busy key cannot delay the other rows for long. */
const ROUNDS_MAX = 50;

/** @internal A row as a scan returns it. */
export interface Entry {
  /** The id only orders the rows. A sequence that was reset repeats its values. */
  id: string;
  key: string;
  uniqueKey: string | null;
  /** This is the start of the error, or null if the row has not failed. */
  error: string | null;
  /** The row is due in this many seconds. The value is infinite if the row is suspended. */
  wait: number;
}

/** @internal An entry of a plan. */
export interface Planned extends Entry {
  position: number;
  /** This is the next row with the same unique key. */
  successor?: Planned;
}

/** @internal Divides a scan into pages. The rows whose keys are in `skipped` count as not due. */
export class Plan {
  /** This many rows are not due, or follow another row. */
  readonly waiting: number;
  /** The rows of a unique key must wait from this position on. */
  readonly #holds = new Map<string | null, number>();
  readonly #new: Planned[];
  #nextNew = 0;
  /** The row that has been due for longest is the last. */
  readonly #failed: Planned[];

  constructor(
    entries: readonly Entry[],
    private readonly skipped: { has(key: string): boolean } = new Set(),
  ) {
    const last = new Map<string | null, Planned>();
    const ready: Planned[] = [];
    entries.forEach(({ id, key, uniqueKey, error, wait }, position) => {
      const entry = { id, key, uniqueKey, error, wait, position };
      const previous = last.get(entry.uniqueKey);
      if (previous) previous.successor = entry;
      else if (this.#isReady(entry)) ready.push(entry);
      if (entry.uniqueKey !== null) last.set(entry.uniqueKey, entry);
    });
    this.waiting = entries.length - ready.length;
    this.#new = ready.filter((entry) => entry.error === null);
    this.#failed = ready.filter((entry) => entry.error !== null);
    this.#failed.sort((a, b) => b.wait - a.wait || b.position - a.position);
  }

  #isReady(entry: Planned): boolean {
    return entry.wait <= 0 && !this.skipped.has(entry.key) && !this.isHeld(entry);
  }

  /** Returns true if a row must wait for the next scan. */
  isHeld(entry: Planned): boolean {
    return (this.#holds.get(entry.uniqueKey) ?? Infinity) <= entry.position;
  }

  /** Records that a row stays in the table, so that the later rows of `uniqueKey` wait for it. */
  hold(entry: Planned, uniqueKey: string | null): void {
    if (uniqueKey !== null) this.#holds.set(uniqueKey, Math.min(entry.position, this.#holds.get(uniqueKey) ?? Infinity));
  }

  /**
   * Returns at most `limit` rows in rounds, or no round at the end. A round has at most one row of each key. New rows and
   * rows to retry share a page, so that neither kind can starve the other. The keys take turns.
   */
  nextPage(limit: number): Planned[][] {
    const rounds: Planned[][] = [];
    const depths = new Map<string | null, number>();
    for (let count = 0; count < limit && rounds.length < ROUNDS_MAX; ) {
      const takesNew = this.#nextNew < this.#new.length && (count % 2 === 0 || this.#failed.length === 0);
      const entry = takesNew ? this.#new[this.#nextNew++] : this.#failed.pop();
      if (!entry) break;
      if (!this.#isReady(entry)) continue;
      const depth = depths.get(entry.uniqueKey) ?? 0;
      (rounds[depth] ??= []).push(entry);
      if (entry.uniqueKey !== null) depths.set(entry.uniqueKey, depth + 1);
      if (entry.successor) this.#new.push(entry.successor);
      count++;
    }
    return rounds;
  }
}

/** @internal Returns each row that follows a failed row with the same unique key, together with the first such row. */
export function blocked(entries: readonly Entry[]): [row: Entry, cause: Entry][] {
  const causes = new Map<string | null, Entry>();
  const pairs: [Entry, Entry][] = [];
  for (const entry of entries) {
    const cause = causes.get(entry.uniqueKey);
    if (cause) pairs.push([entry, cause]);
    else if (entry.uniqueKey !== null && entry.error !== null) causes.set(entry.uniqueKey, entry);
  }
  return pairs;
}
