// Runs handlers on the event loop of the worker's own process.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { Attempt } from './attempt';
import type { Outcome } from './context';
import type { StopCause } from './errors';
import { keepAsHelper } from './helpers';
import { intercept } from './intercept';
import { Leftovers, nameOf, unreferenced } from './leftovers';
import { type ProcessHooks, settlesWithin, SUCCESS_HOOKS_MS } from './middleware';
import type { Registry } from './registry';
import type { Host, Runner } from './runner';
import { type Assignment, NO_SERIAL } from './shared';
import { BIND_ADVICE, straysOf, warnOfStrays } from './strays';

/** This limits the wait for the strays of a stopped attempt, because they can be permanent programs of other jobs. */
const STRAYS_WAIT_MS = 5000;

export class LocalRunner implements Runner {
  private readonly running = new Map<number, Attempt>();
  /** The helpers of stopped handlers. They end with the worker, because nothing else may be left to end them. */
  private readonly helpers = new Leftovers();
  private readonly successCalls = new Set<Promise<void>>();
  /** The functions that report the stopped attempts which wait for their strays. */
  private readonly deferred = new Map<number, () => void>();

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
      if (attempt.wasInterrupted && this.killLeftovers !== false && this.running.has(serial)) this.finishStopped(attempt, outcome);
      else if (this.running.delete(serial)) this.host.finish(serial, outcome, attempt.hasOutput || isKept);
    });
    return attempt;
  }

  stop(serial: number, cause: StopCause): void {
    this.running.get(serial)?.stop(cause);
  }

  abandon(serial: number, cause: StopCause): void {
    this.deferred.get(serial)?.();
    const attempt = this.running.get(serial);
    if (!attempt) return;
    this.running.delete(serial);
    // An abandoned handler can still start a shared helper, or run another job's function from a queue.
    attempt.abandon(cause, this.endLeftovers.bind(this, attempt), this.killLeftovers === true);
    if (this.killLeftovers !== false) warnOfStrays(attempt);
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

  /** Reports a stopped attempt. If a retry can follow and the job has no total timeout, it first waits for its strays in its slot. */
  private finishStopped(attempt: Attempt, outcome: Outcome<string>): void {
    const { serial } = attempt;
    const strays = straysOf(attempt);
    let timer: NodeJS.Timeout | undefined;
    const finish = (): void => {
      if (!this.running.delete(serial)) return;
      clearTimeout(timer);
      this.deferred.delete(serial);
      warnOfStrays(attempt);
      this.host.finish(serial, outcome, attempt.hasOutput);
    };
    if (strays.length > 0 && attempt.mayBeRepeatedLater && !(outcome.outcome === 'failed' && outcome.final)) {
      this.deferred.set(serial, finish);
      this.host.post({ type: 'deferred', serial });
      timer = setTimeout(finish, STRAYS_WAIT_MS);
      void Promise.all(strays.map(({ exited }) => exited)).then(finish);
    } else {
      finish();
    }
  }

  /** Ends the attempt's own subprocesses and threads, as far as the option allows. */
  private endLeftovers(attempt: Attempt): void {
    if (this.killLeftovers === false) return;
    const { task } = attempt.context;
    const hasKilled = attempt.endLeftovers((started) => {
      const isUnreferenced = unreferenced.has(started);
      if (!isUnreferenced && (this.killLeftovers || !keepAsHelper(started))) return false;
      if (!isUnreferenced) this.helpers.add(started);
      const role = isUnreferenced ? 'because unref() was called' : 'as a shared helper';
      const advice = 'if jobs share it, start it inside shared(), and otherwise end it when the signal aborts';
      if (attempt.wasInterrupted) this.host.log(`kept ${nameOf(started)} of the stopped task ${task} ${role}; ${advice}`);
      return true;
    });
    if (!hasKilled) return;
    const advice = `start those that jobs share inside shared(); if another job started one of them, ${BIND_ADVICE}`;
    this.host.log(`killed the subprocesses and threads that task ${task} left running; ${advice}`);
  }
}
