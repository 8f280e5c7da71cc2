// Runs handlers on the event loop of the worker's own process.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { Attempt } from './attempt';
import type { StopCause } from './errors';
import { keepAsHelper } from './helpers';
import { intercept } from './intercept';
import { Leftovers, unreferenced } from './leftovers';
import { type ProcessHooks, settlesWithin, SUCCESS_HOOKS_MS } from './middleware';
import type { Registry } from './registry';
import type { Host, Runner } from './runner';
import { type Assignment, NO_SERIAL } from './shared';
import { warnOfStrays } from './strays';

export class LocalRunner implements Runner {
  private readonly running = new Map<number, Attempt>();
  /** The helpers of stopped handlers. They end with the worker, because nothing else may be left to end them. */
  private readonly helpers = new Leftovers();
  private readonly successCalls = new Set<Promise<void>>();

  constructor(
    private readonly registry: Registry,
    private readonly host: Host,
    private readonly concurrency: number,
    private readonly killLeftovers: boolean | undefined,
    private readonly hooks: ProcessHooks,
  ) {
    intercept(host.capturesLogs);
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
      // Other jobs and the application may use them, so by default they end only if the handler was interrupted.
      const kills = attempt.wasInterrupted || (this.killLeftovers === true && outcome.outcome === 'failed');
      if (kills) this.endLeftovers(attempt);
      const isKept = attempt.hasPrograms && !attempt.wasInterrupted;
      if (isKept) this.host.post({ type: 'kept', serial });
      if (this.running.delete(serial)) this.host.finish(serial, outcome, attempt.hasOutput || isKept);
    });
    return attempt;
  }

  stop(serial: number, cause: StopCause): void {
    this.running.get(serial)?.stop(cause);
  }

  abandon(serial: number, cause: StopCause): void {
    const attempt = this.running.get(serial);
    this.running.delete(serial);
    attempt?.abandon(cause, this.endLeftovers.bind(this, attempt));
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
    this.helpers.end((started) => unreferenced.has(started));
  }

  /** Ends the attempt's own subprocesses and threads, as far as the option allows. */
  private endLeftovers(attempt: Attempt): void {
    if (this.killLeftovers === false) return;
    const { task } = attempt.context;
    const hasKilled = attempt.endLeftovers((started) => {
      const isUnreferenced = unreferenced.has(started);
      if (!isUnreferenced && (this.killLeftovers || !keepAsHelper(started))) return false;
      if (!isUnreferenced) this.helpers.add(started);
      const name = 'spawnfile' in started ? `subprocess ${started.pid} (${started.spawnfile})` : 'a thread';
      const role = isUnreferenced ? 'because unref() was called' : 'as a shared helper';
      const advice = 'if jobs share it, start it inside shared(), and otherwise end it when the signal aborts';
      if (attempt.wasInterrupted) this.host.log(`kept ${name} of the stopped task ${task} ${role}; ${advice}`);
      return true;
    });
    const advice = 'start those that jobs share inside shared()';
    if (hasKilled) this.host.log(`killed the subprocesses and threads that task ${task} left running; ${advice}`);
    if (attempt.wasInterrupted) warnOfStrays(attempt);
  }
}
