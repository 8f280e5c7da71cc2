// Waits for the cleanup of the concurrent branches of a handler that has been interrupted or has failed.
//
// Promise.all() rejects when its first branch has ended, while the `finally` blocks of the others may still be releasing locks.
// JavaScript has no handle for such a branch, so this observes the promises that the attempt creates. A release can begin before an
// interruption, so a resumable handler is observed from its start.
import * as v8 from 'node:v8';
import type { Context } from '../common/context';
import { current } from '../common/current';

/** The number of unsettled promises that one attempt has created either before or after its interruption. */
interface Count {
  readonly cleanup: Cleanup;
  pending: number;
}

export class Cleanup {
  private static readonly observed = new Map<Context, Cleanup>();
  /** The references are weak, so that a long attempt does not retain the promises that never settle. */
  private static readonly counts = new WeakMap<Promise<unknown>, Count>();
  /** The hooks slow down every promise of the process, so they exist only while attempts are observed. */
  private static removeHooks: (() => void) | undefined;

  /** It is removed when the wait for these promises has expired. */
  private earlier: Count | undefined = { cleanup: this, pending: 0 };
  private readonly later: Count = { cleanup: this, pending: 0 };
  private briefTimer: NodeJS.Timeout | undefined;
  /** It is set by the interruption. */
  private timer: NodeJS.Timeout | undefined;
  private onEnd: (() => void) | undefined;
  private hasBranches = false;
  private isPaused = false;
  private hasEnded = false;

  constructor(private readonly context: Context) {}

  private static addHooks(): () => void {
    return v8.promiseHooks.createHook({
      // A promise with a parent only continues that one, and may be waiting for the end of the attempt.
      init: (promise, parent: unknown) => {
        const store = parent ? undefined : current.getStore();
        const cleanup = store && Cleanup.observed.get(store.context);
        if (!cleanup || cleanup.isPaused) return;
        // A stage is awaited anyway, and often leaves a promise behind, such as a timeout that has lost its race.
        const count = cleanup.timer ? cleanup.later : store.stage ? undefined : cleanup.earlier;
        if (!count) return;
        Cleanup.counts.set(promise, count);
        count.pending++;
      },
      settled: (promise) => {
        const count = Cleanup.counts.get(promise);
        if (!count) return;
        Cleanup.counts.delete(promise);
        count.pending--;
        count.cleanup.check();
      },
    }) as () => void;
  }

  /** Calls a handler, and observes its promises from the start. */
  follow<Result>(handler: () => Result): Result {
    this.observe();
    this.start();
    try {
      return handler();
    } finally {
      this.isPaused = true;
    }
  }

  /** Observes the promises of the attempt from the next microtask on. Until then, its middleware may create some that outlast the handler. */
  observe(): void {
    queueMicrotask(this.start.bind(this));
  }

  /**
   * Records that the handler must end. The wait ends after `limitMs`, because a promise can belong to the application, or never settle,
   * like that of an unread response. It ends after `briefMs` for earlier promises, and for a handler that has shown no branches.
   */
  interrupt(limitMs: number, briefMs: number): void {
    if (this.hasEnded || this.timer) return;
    this.timer = setTimeout(this.end.bind(this), limitMs);
    this.briefTimer = setTimeout(() => {
      this.earlier = undefined;
      this.check();
    }, briefMs);
    this.observe();
  }

  /** Returns a promise for the end of the observed promises or of the time limit, or undefined if `interrupt` was not called. */
  finished(hasBranches: boolean): Promise<void> | undefined {
    if (!this.timer) return undefined;
    this.hasBranches = hasBranches;
    return current.run(undefined, () => new Promise((resolve) => {
      this.onEnd = resolve;
      if (this.hasEnded) resolve();
      else this.check();
    }));
  }

  /** Ends the observation and the wait. */
  end(): void {
    this.hasEnded = true;
    clearTimeout(this.timer);
    clearTimeout(this.briefTimer);
    if (Cleanup.observed.delete(this.context) && Cleanup.observed.size === 0) {
      Cleanup.removeHooks?.();
      Cleanup.removeHooks = undefined;
    }
    this.onEnd?.();
  }

  private get isSettled(): boolean {
    return this.earlier ? this.earlier.pending + this.later.pending === 0 : !this.hasBranches || this.later.pending === 0;
  }

  private start(): void {
    // Other runtimes lack the hooks.
    if (this.hasEnded || process.versions.bun) return;
    this.isPaused = false;
    Cleanup.observed.set(this.context, this);
    Cleanup.removeHooks ??= Cleanup.addHooks();
  }

  /** The code that awaits the last promise can create another one, so it must run first. */
  private check(): void {
    if (!this.onEnd || !this.isSettled) return;
    setImmediate(() => {
      if (this.isSettled) this.end();
    });
  }
}
