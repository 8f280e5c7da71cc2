// Decides how many attempts a worker accepts. Each change costs the cluster a log entry, so changes are coarse.

const BUSY_MS_MIN = 100;
/** The prefetch is a power of two, or a multiple of this number. */
const STEP_MAX = 512;
/** After jobs with a rate for their key, the worker must receive only other jobs for this long before it prefetches. */
const PAUSE_MS = 1000;

export class Window {
  /** The number of handlers that may run. It is below the concurrency after the main thread was blocked. */
  private limit: number;
  private prefetch = 0;
  /** Prefetching resumes after this much more time. */
  private pauseMs = 0;
  /** The recent peak of completions per `prefetchMs`. */
  private rate = 0;
  /** No handler has finished for this long. */
  private quietMs = 0;
  /** The number of handlers that have finished since the last tick. */
  completions = 0;
  /** This is true if all slots were occupied since the last tick. */
  wasFull = false;

  constructor(
    private readonly concurrency: number,
    private readonly prefetchMax: number,
    /** The worker prefetches the jobs that it completes in about this time. */
    private readonly prefetchMs: number,
  ) {
    this.limit = concurrency;
  }

  get slots(): number {
    return this.limit + this.prefetch;
  }

  /** A prefetched job is released if it waits this long for other handlers. Long handlers never extend that time. */
  get busyMs(): number {
    return this.quietMs < BUSY_MS_MIN ? Math.max(3 * this.prefetchMs, BUSY_MS_MIN) : BUSY_MS_MIN;
  }

  get isReduced(): boolean {
    return this.limit < this.concurrency;
  }

  /** Adapts the prefetch to the rate of completions, so that a prefetched job waits only briefly. */
  tick(elapsedMs: number): void {
    this.rate = Math.max((this.completions * this.prefetchMs) / elapsedMs, this.rate / 2);
    this.pauseMs -= elapsedMs;
    this.quietMs = this.completions > 0 ? 0 : this.quietMs + elapsedMs;
    const most = this.pauseMs > 0 ? 0 : this.prefetchMax;
    const step = Math.min(2 ** Math.floor(Math.log2(this.rate)), STEP_MAX);
    const target = this.rate < 2 ? 0 : Math.min(Math.floor(this.rate / step) * step, most);
    if (target > this.prefetch ? this.wasFull : target <= this.prefetch / 4) this.prefetch = target;
    this.completions = 0;
    this.wasFull = false;
  }

  /** Records a response with assignments, and its field `no_prefetch`. */
  received(noPrefetch: boolean): void {
    this.pauseMs = noPrefetch ? Infinity : Math.min(this.pauseMs, PAUSE_MS);
    if (noPrefetch) this.prefetch = 0;
  }

  /** Records that attempts were released because they did not start in time, while `running` handlers ran. */
  shrink(running: number): void {
    this.limit = Math.min(Math.max(running, 1), this.concurrency);
    this.prefetch = this.rate = this.completions = 0;
  }

  /** Records that the main thread responded promptly. */
  grow(): void {
    this.limit = Math.min(this.limit * 2, this.concurrency);
  }
}
