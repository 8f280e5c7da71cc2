// Waits for the cleanup of the concurrent branches of an interrupted handler.
//
// Promise.all() rejects when its first branch has ended, while the `finally` blocks of the others may still be releasing locks.
// JavaScript has no handle for such a branch, so this observes the promises that the attempt creates. A release can begin before the
// interruption, so the observation begins as soon as the handler has branches.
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
  /** The hooks slow down every promise of the process, so they exist only while an attempt is observed. */
  private static removeHooks: (() => void) | undefined;

  /** It is removed when the wait for these promises has expired. */
  private earlier: Count | undefined = { cleanup: this, pending: 0 };
  private readonly later: Count = { cleanup: this, pending: 0 };
  private earlierTimer: NodeJS.Timeout | undefined;
  /** It is set by the interruption. */
  private timer: NodeJS.Timeout | undefined;
  private onEnd: (() => void) | undefined;
  private hasEnded = false;

  constructor(private readonly context: Context) {}

  private static addHooks(): () => void {
    return v8.promiseHooks.createHook({
      // A promise with a parent only continues that one, and may be waiting for the end of the attempt.
      init: (promise, parent: unknown) => {
        const store = parent ? undefined : current.getStore();
        const cleanup = store && Cleanup.observed.get(store.context);
        // A stage is awaited anyway, and often leaves a promise behind, such as a timeout that has lost its race.
        const count = cleanup?.timer ? cleanup.later : store?.stage ? undefined : cleanup?.earlier;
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

  /** Starts to observe the promises of the attempt, unless that has happened. */
  observe(): void {
    // This can be the first call of the handler, after which the middleware creates its own promises.
    queueMicrotask(() => {
      // Other runtimes lack the hooks.
      if (this.hasEnded || process.versions.bun) return;
      Cleanup.observed.set(this.context, this);
      Cleanup.removeHooks ??= Cleanup.addHooks();
    });
  }

  /**
   * Records the interruption. The wait ends after `limitMs`, because a promise can belong to the application, or never settle. That is
   * common among earlier promises, such as that of an unread response, so the wait for those ends after `earlierLimitMs`.
   */
  interrupt(limitMs: number, earlierLimitMs: number): void {
    if (this.hasEnded || this.timer) return;
    this.timer = setTimeout(this.end.bind(this), limitMs);
    this.earlierTimer = setTimeout(() => {
      this.earlier = undefined;
      this.check();
    }, earlierLimitMs);
    this.observe();
  }

  /** Returns a promise for the end of the observed promises or of the time limit, or undefined if there was no interruption. */
  finished(): Promise<void> | undefined {
    if (!this.timer) return undefined;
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
    clearTimeout(this.earlierTimer);
    if (Cleanup.observed.delete(this.context) && Cleanup.observed.size === 0) {
      Cleanup.removeHooks?.();
      Cleanup.removeHooks = undefined;
    }
    this.onEnd?.();
  }

  private get isSettled(): boolean {
    return !this.earlier?.pending && this.later.pending === 0;
  }

  /** The code that awaits the last promise can create another one, so it must run first. */
  private check(): void {
    if (!this.onEnd || !this.isSettled) return;
    setImmediate(() => {
      if (this.isSettled) this.end();
    });
  }
}
