// Runs handlers on the event loop of the worker's own process.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { Attempt } from './attempt';
import type { StopCause } from './errors';
import { intercept } from './intercept';
import { EXIT_HOOKS_MS, runExitHooks, settlesWithin } from './middleware';
import type { Registry } from './registry';
import type { Host, Runner } from './runner';
import type { Assignment } from './shared';

export class LocalRunner implements Runner {
  private readonly running = new Map<number, Attempt>();
  /** This promise is fulfilled when the start hooks have ended. */
  private readonly hooksEnded: Promise<void>;
  private isStarted = false;

  constructor(
    private readonly registry: Registry,
    private readonly host: Host,
    private readonly concurrency: number,
    private readonly capturesLogs: boolean,
  ) {
    intercept(capturesLogs);
    this.hooksEnded = this.runStartHooks();
  }

  get isFree(): boolean {
    return this.running.size < this.concurrency;
  }

  get isIdle(): boolean {
    return this.running.size === 0;
  }

  start(serial: number, assignment: Assignment): Attempt {
    const attempt = new Attempt(serial, assignment, this.host, this.capturesLogs);
    this.running.set(serial, attempt);
    void attempt.run(this.registry).then((outcome) => {
      if (this.running.delete(serial)) this.host.finish(serial, outcome, attempt.hasOutput);
    });
    return attempt;
  }

  stop(serial: number, cause: StopCause): void {
    this.running.get(serial)?.stop(cause);
  }

  abandon(serial: number, cause: StopCause): void {
    this.running.get(serial)?.abandon(cause);
    this.running.delete(serial);
  }

  async close(): Promise<void> {
    for (const serial of this.running.keys()) this.abandon(serial, 'shutdown');
    // The middleware of the abandoned attempts runs first.
    await nextIteration();
    await settlesWithin(this.hooksEnded, EXIT_HOOKS_MS);
    if (this.isStarted) await runExitHooks(this.registry.exitHooks, this.host.log.bind(this.host));
  }

  private async runStartHooks(): Promise<void> {
    try {
      for (const hook of this.registry.startHooks) await hook();
      this.isStarted = true;
      this.host.setCapacity(this.concurrency);
    } catch (error) {
      this.host.fail(error);
    }
  }
}
