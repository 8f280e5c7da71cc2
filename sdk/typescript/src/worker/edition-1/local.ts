// Runs handlers on the event loop of the worker's own process, and ends the subprocesses and threads of stopped ones.
import type { Assignment } from '../../common/assignment';
import type { Outcome } from '../../common/context';
import type { StopCause } from '../../common/errors';
import type { ProcessHooks } from '../../common/middleware';
import type { Registry } from '../../handler/registry';
import { LocalRunner } from '../local';
import type { Host } from '../runner';
import { TrackedAttempt } from './attempt';
import { keepAsHelper } from './helpers';
import { intercept } from './intercept';
import { Leftovers, nameOf, unreferenced } from './leftovers';
import { BIND_ADVICE, straysOf, warnOfStrays } from './strays';

/** This limits the wait for the strays of a stopped attempt, because they can be permanent programs of other jobs. */
const STRAYS_WAIT_MS = 5000;

export class TrackingRunner extends LocalRunner {
  declare protected readonly running: Map<number, TrackedAttempt>;
  /** The helpers of stopped handlers. They end with the worker, because nothing else may be left to end them. */
  private readonly helpers = new Leftovers();
  /** The functions that report the stopped attempts which wait for their strays. */
  private readonly deferred = new Map<number, () => void>();

  constructor(
    registry: Registry,
    host: Host,
    concurrency: number,
    hooks: ProcessHooks,
    private readonly killLeftovers: boolean | undefined,
  ) {
    intercept(); // The base class calls the start hooks.
    super(registry, host, concurrency, hooks);
  }

  override abandon(serial: number, cause: StopCause): void {
    this.deferred.get(serial)?.();
    const attempt = this.running.get(serial);
    if (!attempt) return;
    this.running.delete(serial);
    // An abandoned handler can still start a shared helper, or run another job's function from a queue.
    attempt.abandonWithPrograms(cause, this.endLeftovers.bind(this, attempt), this.killLeftovers === true);
    if (this.killLeftovers !== false) warnOfStrays(attempt);
  }

  override async close(): Promise<void> {
    await super.close();
    this.helpers.end((started) => unreferenced.has(started));
  }

  protected override createAttempt(serial: number, assignment: Assignment): TrackedAttempt {
    return new TrackedAttempt(serial, assignment, this.host);
  }

  protected override ended(attempt: TrackedAttempt, outcome: Outcome<string>): void {
    const { serial } = attempt;
    // Other jobs and the application may use them, so by default they end only if the handler was interrupted.
    const kills = attempt.wasInterrupted || (this.killLeftovers === true && outcome.outcome === 'failed');
    if (kills) this.endLeftovers(attempt);
    const isKept = attempt.hasPrograms && !attempt.wasInterrupted;
    if (isKept) this.host.post({ type: 'kept', serial });
    if (attempt.wasInterrupted && this.killLeftovers !== false && this.running.has(serial)) this.finishStopped(attempt, outcome);
    else if (this.running.delete(serial)) this.host.finish(serial, outcome, attempt.hasOutput || isKept);
  }

  /** Reports a stopped attempt. If a retry can follow and the job has no total timeout, it first waits for its strays in its slot. */
  private finishStopped(attempt: TrackedAttempt, outcome: Outcome<string>): void {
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
  private endLeftovers(attempt: TrackedAttempt): void {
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
