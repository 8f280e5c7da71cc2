// Runs handlers on the event loop of the worker's own process. The timers, subprocesses and threads that a handler starts
// belong to the application, so the runner only aborts the handler's signal.
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Assignment, SaveReply } from '../common/assignment';
import type { StopCause } from '../common/errors';
import { type ProcessHooks, settlesWithin, SUCCESS_HOOKS_MS } from '../common/middleware';
import { Attempt } from '../handler/attempt';
import type { Registry } from '../handler/registry';
import { captureStreams } from './capture';
import type { Host, Runner } from './runner';
import { NO_SERIAL } from './threads';
import { handleUncaughtErrors } from './uncaught';

export class LocalRunner implements Runner {
  private readonly running = new Map<number, Attempt>();
  private readonly successCalls = new Set<Promise<void>>();

  constructor(
    private readonly registry: Registry,
    private readonly host: Host,
    private readonly concurrency: number,
    private readonly hooks: ProcessHooks,
  ) {
    handleUncaughtErrors();
    if (host.capturesLogs) captureStreams();
    hooks.start().then(host.setCapacity.bind(host, concurrency), host.fail.bind(host));
  }

  get isFree(): boolean {
    return this.running.size < this.concurrency;
  }

  get isIdle(): boolean {
    return this.running.size === 0;
  }

  start(serial: number, assignment: Assignment): Attempt {
    const attempt = new Attempt(serial, assignment, this.host);
    this.running.set(serial, attempt);
    attempt.run(this.registry, (outcome) => {
      // An attempt that was abandoned is not reported.
      if (this.running.delete(serial)) this.host.finish(serial, outcome, attempt.hasOutput);
    });
    return attempt;
  }

  stop(serial: number, cause: StopCause): void {
    this.running.get(serial)?.stop(cause);
  }

  receiveSaveReply(reply: SaveReply): void {
    this.running.get(reply.serial)?.receiveSaveReply(reply);
  }

  abandon(serial: number, cause: StopCause): void {
    const attempt = this.running.get(serial);
    this.running.delete(serial);
    attempt?.abandon(cause);
  }

  reportSuccess(assignment: Assignment, result: string): void {
    const attempt = new Attempt(NO_SERIAL, assignment, this.host);
    const call = settlesWithin(attempt.reportSuccess(this.registry, result), SUCCESS_HOOKS_MS).then((hasFinished) => {
      this.successCalls.delete(call);
      if (hasFinished) return;
      this.host.log(`onSuccess of job ${attempt.context.jobId} did not finish within ${SUCCESS_HOOKS_MS} ms; aborting its signal`);
      attempt.stop('timeout');
    });
    this.successCalls.add(call);
  }

  async close(): Promise<void> {
    for (const serial of this.running.keys()) this.abandon(serial, 'shutdown');
    // The middleware of the abandoned attempts runs first.
    await nextIteration();
    await Promise.all(this.successCalls);
    await this.hooks.exit(this.host.log.bind(this.host));
  }
}
