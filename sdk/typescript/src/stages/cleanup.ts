// Waits for the cleanup of the concurrent branches of an interrupted handler.
//
// Promise.all() rejects when its first branch has ended, while the `finally` blocks of the others may still be releasing locks.
// JavaScript has no handle for such a branch, so this observes the promises that the attempt creates after its interruption.
import * as v8 from 'node:v8';
import type { Context } from '../common/context';
import { current } from '../common/current';

export class Cleanup {
  private readonly pending = new Set<Promise<unknown>>();
  private readonly timer: NodeJS.Timeout;
  private removeHooks: (() => void) | undefined;
  private onEnd: (() => void) | undefined;
  private hasEnded = false;

  /** It gives up after `limitMs`, because a promise can belong to the application, or never settle. */
  constructor(context: Context, limitMs: number) {
    this.timer = setTimeout(this.end.bind(this), limitMs);
    // The interruption can occur in the first call of the handler, after which the middleware creates its own promises.
    queueMicrotask(() => {
      // Other runtimes lack the hooks.
      if (!this.hasEnded && !process.versions.bun) this.observe(context);
    });
  }

  /** Resolves when the observed promises have settled, or at the time limit. */
  finished(): Promise<void> {
    return current.run(undefined, () => new Promise((resolve) => {
      this.onEnd = resolve;
      if (this.hasEnded) resolve();
      else this.check();
    }));
  }

  /** Removes the hooks, which slow down every promise of the process. */
  end(): void {
    this.hasEnded = true;
    clearTimeout(this.timer);
    this.removeHooks?.();
    this.removeHooks = undefined;
    this.onEnd?.();
  }

  private observe(context: Context): void {
    this.removeHooks = v8.promiseHooks.createHook({
      // A promise with a parent only continues that one, and may be waiting for the end of the attempt.
      init: (promise, parent: unknown) => {
        if (!parent && current.getStore()?.context === context) this.pending.add(promise);
      },
      settled: (promise) => {
        if (this.pending.delete(promise)) this.check();
      },
    }) as () => void;
  }

  /** The code that awaits the last promise can create another one, so it must run first. */
  private check(): void {
    if (!this.onEnd || this.pending.size > 0) return;
    setImmediate(() => {
      if (this.pending.size === 0) this.end();
    });
  }
}
