// Decides how many attempts a worker accepts. Each change costs the cluster a log entry, so changes are coarse.
//
// The prefetch has two parts. The first one is the jobs that wait for a handler. The second one replaces the slots of the jobs
// that have finished, until the cluster has committed their reports and delivered their successors.

const BUSY_MS_MIN = 100;
/** Each part of the prefetch is a power of two, or a multiple of this number. */
const STEP_MAX = 512;
/** After a response with `no_prefetch`, the worker must receive only other jobs for this long before it prefetches. */
const PAUSE_MS = 1000;
/** A report waits for the request in progress, and then for its own. */
const ROUND_TRIPS = 2;
const REFILL_MS_MAX = 180;
/** While the prefetch limits the rate, the second part exceeds the measured need by this factor. */
const GROWTH = 2;
const SHORT_MS = 50;

/** Rounds a number of jobs down to a coarse value. */
function coarse(jobs: number): number {
  const step = Math.min(2 ** Math.floor(Math.log2(jobs)), STEP_MAX);
  return jobs < 2 ? 0 : Math.floor(jobs / step) * step;
}

export class Window {
  /** The number of handlers that may run. It is below the concurrency after the main thread was blocked. */
  private limit: number;
  private prefetch = 0;
  /** Prefetching resumes after this much more time. */
  private pauseMs = 0;
  /** The recent peak of completions per millisecond. */
  private rate = 0;
  /** The same for short handlers. Long ones often finish together, so their peak does not predict their rate. */
  private shortRate = 0;
  /** A moving average of the time from the end of a handler to the arrival of the next job for its slot. */
  private refillMs = 0;
  /** No handler has finished for this long. */
  private quietMs = 0;
  /** The number of handlers that have finished since the last tick. */
  private completions = 0;
  private shortCompletions = 0;
  /** This is true if the slots may have limited the arrival of jobs since the last tick. */
  private wasFull = false;
  /** This is true if a handler has been waiting for such an arrival. */
  private wasStarved = false;

  constructor(
    private readonly concurrency: number,
    private readonly prefetchMax: number,
    /** The jobs that wait for a handler are the work of about this time. */
    private readonly prefetchMs: number,
  ) {
    this.limit = concurrency;
  }

  get slots(): number {
    return this.limit + this.prefetch;
  }

  /** A prefetched job is released if it waits this long for other handlers. Long handlers never extend that time. */
  get busyMs(): number {
    if (this.quietMs >= BUSY_MS_MIN) return BUSY_MS_MIN;
    return Math.max(3 * this.prefetchMs, BUSY_MS_MIN) + GROWTH * this.refillMs;
  }

  get isReduced(): boolean {
    return this.limit < this.concurrency;
  }

  /** Adapts the prefetch to the rate of completions, so that a prefetched job waits only briefly. */
  tick(elapsedMs: number): void {
    this.rate = Math.max(this.completions / elapsedMs, this.rate / 2);
    this.shortRate = Math.max(this.shortCompletions / elapsedMs, this.shortRate / 2);
    this.pauseMs -= elapsedMs;
    this.quietMs = this.completions > 0 ? 0 : this.quietMs + elapsedMs;
    const most = this.pauseMs > 0 ? 0 : this.prefetchMax;
    const waiting = Math.min(coarse(this.rate * this.prefetchMs), most);
    const target = Math.min(waiting + coarse(this.shortRate * this.refillMs * GROWTH), most);
    if (target <= this.prefetch / 4) this.prefetch = target;
    else if (this.wasFull) this.prefetch = Math.max(this.prefetch, this.wasStarved ? target : waiting);
    this.completions = this.shortCompletions = 0;
    this.wasFull = this.wasStarved = false;
  }

  /** Records the end of a handler that has run for about this long. */
  finished(durationMs: number): void {
    this.completions++;
    if (durationMs < SHORT_MS) this.shortCompletions++;
  }

  /** Records the duration of a request that has waited for the commit of reports. */
  measure(roundTripMs: number): void {
    const refillMs = Math.min(ROUND_TRIPS * roundTripMs, REFILL_MS_MAX);
    this.refillMs += (refillMs - this.refillMs) / (this.refillMs > 0 ? 4 : 1);
  }

  /** Records a response with assignments, and its field `no_prefetch`. */
  received(noPrefetch: boolean): void {
    this.pauseMs = noPrefetch ? Infinity : Math.min(this.pauseMs, PAUSE_MS);
    if (noPrefetch) this.prefetch = 0;
  }

  /** Records that a job could not start, so that it is not prefetched again at once. */
  pause(): void {
    this.pauseMs = Math.max(this.pauseMs, PAUSE_MS);
    this.prefetch = 0;
  }

  /** Records the arrival of jobs while the worker had `unfinished` others. It now uses this many of the `offered` slots. */
  filled(unfinished: number, used: number, offered: number): void {
    // The worker cannot see the slots whose assignments are on their way.
    this.wasFull ||= used >= offered - this.prefetch / 2;
    this.wasStarved ||= unfinished < this.limit;
  }

  /** Records that attempts were released because they did not start in time, while `running` handlers ran. */
  shrink(running: number): void {
    this.limit = Math.min(Math.max(running, 1), this.concurrency);
    this.prefetch = this.rate = this.shortRate = this.completions = this.shortCompletions = 0;
  }

  /** Records that the main thread responded promptly. */
  grow(): void {
    this.limit = Math.min(this.limit * 2, this.concurrency);
  }
}
