// Runs each handler in a separate process, and replaces the processes that have exited or must not be used again.
//
// A process gets another attempt only if the last one has completed. Otherwise the process and its programs end before
// the attempt is reported, so nothing overlaps a retry. A replacement starts after the exit, so there are never more
// than `size` processes, apart from the spares. A spare has loaded the script, and waits before its start hooks, so it
// opens none of their connections until it replaces a process.
//
// The cause of a failure may have broken the connections of a spare's script too. A retry therefore never starts in an
// early process, which has begun to load while its predecessor was alive. If necessary, the pool renews one: it replaces
// it with a process that has started after the exit of that predecessor.
import type { ChildProcess } from 'node:child_process';
import type { Duplex } from 'node:stream';
import type { Assignment, SaveReply } from '../common/assignment';
import type { Outcome } from '../common/context';
import { type StopCause, Stopped } from '../common/errors';
import { MARKER } from '../common/handler-process';
import { reencode } from '../common/json';
import { EXIT_HOOKS_MS, settlesWithin, SUCCESS_HOOKS_MS } from '../common/middleware';
import { handoff } from '../common/repeated-start';
import { monotonicMs, SHORT_GRACE_MS, TIMER_MS_MAX } from '../common/time';
import { backoffMs } from '../common/transport';
import { Attempt, isExpiry } from '../handler/attempt';
import { describe, outcomeOfError } from '../handler/outcome';
import type { Registry } from '../handler/registry';
import { kill, killGroup, killIsolated, newTag } from './kill';
import { spawnWithLog } from './log-pipes';
import { type Finished, FLUSH_MS, FROM_WORKER_FD, type FromProcess, markOf, readLines, SPARE, TO_WORKER_FD, type ToProcess } from './pipes';
import { TAG } from './proc';
import { isAlive } from './programs';
import type { Host, Runner } from './runner';
import { NO_SERIAL } from './threads';

export interface PoolOptions {
  /** The script that calls `app.run()`, and its arguments. */
  argv: readonly string[];
  size: number;
  opensInspectors: boolean;
  maxJobs: number;
  maxBytes: number;
}

interface Job {
  serial: number;
  assignment: Assignment;
  hasStarted: boolean;
  /** It is set at the first request to stop. */
  hasExpired?: boolean;
  hasCalledHooks?: boolean;
}

interface Member {
  readonly child: ChildProcess;
  /** The programs that the process starts inherit this tag. */
  readonly tag: string;
  /** A `loaded` process is a spare. One that is `reporting` runs success hooks, and one that is `leaving` has been asked to exit. */
  state: 'starting' | 'loaded' | 'idle' | 'busy' | 'reporting' | 'leaving';
  isSpare: boolean;
  readonly startedAt: number;
  /** As a spare, the process has finished loading at this time. */
  loadedAt?: number;
  /** Only an early process has this time, at which it has replaced its predecessor. */
  promotedAt?: number;
  /** The process exits to make room for a retry. */
  isRenewed?: boolean;
  job?: Job | undefined;
  /** The hooks for an abandoned job wait for the process's last message, which shows whether it has called them. */
  abandoned?: { job: Job; error: Stopped };
  /** This attempt is reported when the process and its programs have ended. */
  unreported?: { serial: number; outcome: Outcome<string>; job: Job | undefined } | undefined;
  jobs: number;
  /** This is the longest grace period of its jobs, for whose background work it waits before it exits. */
  graceMs: number;
  /** These are the values in the last message "drain". */
  isDraining?: boolean;
  isShuttingDown?: boolean;
  /** This timer kills a process that is too slow to start, to run success hooks or to exit. It also ends an old spare. */
  timer: NodeJS.Timeout;
  /** If the pool has killed a process that was starting, this is the reason. */
  problem?: string;
}

const START_MS = 60_000;
const RESTART_DELAY_MS_MAX = 10_000;
const SPARES_MAX = 4;
/**
 * A spare exits after this time, because a server can close the unused connections of its script. The pool gets another one
 * only if it has started an attempt within that time.
 */
const SPARE_LIFETIME_MS = 240_000;
/** A spare starts this long after the need for it, so that the report and the next attempt precede its start. */
const SPARE_DELAY_MS = 10;
/** After a spare has failed, no other one starts for this long. */
const SPARE_RETRY_MS = 60_000;
/** A handler process must not compete for the debugger's port, or watch files itself. */
const WORKER_ONLY_FLAG = /^--(inspect(?!-publish-uid)|watch)/;
const FLAGS_WITH_VALUE = ['--inspect-port', '--watch-path', '--watch-kill-signal'];

function canStart({ state, child }: Member): boolean {
  return state === 'idle' && isAlive(child);
}

function canStartRetry(member: Member): boolean {
  return canStart(member) && member.promotedAt === undefined;
}

/** Kills a handler process with its group and its descendants. */
function killTree(child: ChildProcess): void {
  const { pid } = child;
  if (!pid) return;
  if (isAlive(child)) killGroup(pid);
  else kill(-pid);
}

function endSlowStart(member: Member): void {
  member.problem = `it was not ready within ${START_MS} ms`;
  killTree(member.child);
}

export class Pool implements Runner {
  private readonly members = new Set<Member>();
  private readonly restarts = new Set<NodeJS.Timeout>();
  private readonly tasks: string[];
  /** These calls of success hooks wait for an idle process, and precede new attempts. */
  private readonly successCalls: ToProcess[] = [];
  private onReported: (() => void) | undefined;
  private wasReady = false;
  private startFailures = 0;
  /** The pool has one spare, and one more for each replacement within SPARE_LIFETIME_MS that has found none loaded. */
  private sparesWanted = 1;
  private missedAt = 0;
  private usedAt = performance.now();
  /** While this timer is set, no spare starts. */
  private spareTimer: NodeJS.Timeout | undefined;
  /** It is set once the pool is closing. */
  private onEmpty: (() => void) | undefined;

  constructor(
    private readonly registry: Registry,
    private readonly host: Host,
    private readonly options: PoolOptions,
  ) {
    this.tasks = [...registry.tasks.keys()];
    for (let i = 0; i < options.size; i++) this.add();
  }

  get isFree(): boolean {
    return this.find(canStart) !== undefined;
  }

  get isIdle(): boolean {
    return !this.find((member) => member.state === 'busy');
  }

  admit({ failures }: Assignment): boolean {
    if (!failures || this.find(canStartRetry)) return true;
    const early = this.find(canStart);
    const isReplacing = this.restarts.size > 0 || this.find(({ isRenewed, isSpare, state }) => isRenewed ?? (!isSpare && state === 'starting'));
    if (early && !isReplacing) {
      early.isRenewed = true;
      this.retire(early);
    }
    return false;
  }

  start(serial: number, assignment: Assignment): undefined {
    const member = this.find(assignment.failures ? canStartRetry : canStart);
    if (!member) throw new Error('no handler process is idle');
    member.state = 'busy';
    member.job = { serial, assignment, hasStarted: false };
    this.host.post({ type: 'process', serial, pid: member.child.pid ?? 0, tag: member.tag });
    this.sendDrain(member);
    this.send(member, { type: 'run', serial, assignment: { ...assignment, sent_at_ms: monotonicMs() } });
    const now = performance.now();
    if (now - this.usedAt >= SPARE_LIFETIME_MS) this.addSparesLater();
    this.usedAt = now;
  }

  stop(serial: number, cause: StopCause): void {
    const member = this.find(({ job }) => job?.serial === serial);
    if (!member?.job) return;
    member.job.hasExpired ??= isExpiry(cause, member.job.assignment);
    this.send(member, { type: 'stop', cause });
  }

  receiveSaveReply(reply: SaveReply): void {
    const member = this.find(({ job }) => job?.serial === reply.serial);
    if (!member?.job) return;
    if (reply.isStale) member.job.hasExpired ??= false;
    this.send(member, { type: 'saved', reply });
  }

  announceDrain(): void {
    for (const member of this.members) if (member.job) this.sendDrain(member);
  }

  private sendDrain(member: Member): void {
    const [isDraining, isShuttingDown] = [this.host.isDraining(), this.host.isShuttingDown()];
    if (isDraining === (member.isDraining ?? false) && isShuttingDown === (member.isShuttingDown ?? false)) return;
    Object.assign(member, { isDraining, isShuttingDown });
    this.send(member, { type: 'drain', isDraining, isShuttingDown });
  }

  abandon(serial: number, cause: StopCause): void {
    const member = this.find(({ job, unreported }) => (job ?? unreported)?.serial === serial);
    if (!member) return;
    killTree(member.child);
    this.killPrograms(member);
    this.reportDeferred(member);
    if (!member.job) return;
    member.abandoned = { job: member.job, error: new Stopped(cause) };
    this.retire(member);
  }

  reportSuccess(assignment: Assignment, result: string): void {
    this.successCalls.push({ type: 'success', assignment, result });
    this.announce();
  }

  async close(): Promise<void> {
    for (const { job } of [...this.members]) if (job) this.abandon(job.serial, 'shutdown');
    const reported = new Promise<void>((resolve) => (this.onReported = resolve));
    this.announce();
    if (!(await settlesWithin(reported, START_MS))) this.host.log('no process was available for an onSuccess function');
    return new Promise((resolve) => {
      this.onEmpty = resolve;
      this.restarts.forEach(clearTimeout);
      clearTimeout(this.spareTimer);
      for (const member of this.members) {
        if (member.state === 'starting' || member.state === 'reporting') killTree(member.child);
        else if (member.state === 'idle' || member.state === 'loaded') this.retire(member);
      }
      if (this.members.size === 0) resolve();
    });
  }

  private find(matches: (member: Member) => boolean): Member | undefined {
    for (const member of this.members) if (matches(member)) return member;
    return undefined;
  }

  private send(member: Member, message: ToProcess): void {
    if ('assignment' in message) member.graceMs = Math.max(member.graceMs, message.assignment.kill_grace_ms ?? 0);
    (member.child.stdio[FROM_WORKER_FD] as Duplex).write(`${reencode(message)}\n`);
  }

  /** Starts the waiting calls of success hooks, and reports how many processes remain for attempts. */
  private announce(): void {
    for (let member, call; (member = this.find(canStart)) && (call = this.successCalls.shift()); ) {
      member.state = 'reporting';
      member.timer = setTimeout(killTree, SUCCESS_HOOKS_MS, member.child);
      this.send(member, call);
    }
    if (this.successCalls.length === 0 && !this.find(({ state }) => state === 'reporting')) this.onReported?.();
    this.host.setCapacity([...this.members].filter(({ state }) => state === 'idle' || state === 'busy').length);
  }

  /** Replaces a process that has exited with the oldest suitable spare, which may still be loading, or else with a new process. */
  private replace({ isRenewed, promotedAt = 0, jobs }: Member): void {
    // If an early process has not completed its first attempt, the spares that are as old are likely to fail too.
    if (jobs === 0 && !isRenewed) {
      for (const other of this.members) if (other.state === 'loaded' && (other.loadedAt ?? Infinity) < promotedAt) this.retire(other);
    }
    const since = isRenewed ? promotedAt : 0;
    const spare = this.find(
      ({ isSpare, state, problem, child, startedAt }) => isSpare && state !== 'leaving' && !problem && startedAt >= since && isAlive(child),
    );
    if (spare?.state !== 'loaded') {
      this.sparesWanted = Math.min(this.sparesWanted + 1, this.options.size, SPARES_MAX);
      this.missedAt = performance.now();
    }
    if (!spare) this.add();
    else spare.isSpare = false;
    if (spare && !isRenewed) spare.promotedAt = performance.now();
    if (spare?.state === 'loaded') this.loaded(spare);
    this.addSparesLater();
  }

  /** Lets a process that was started as a spare wait, or call its start hooks if it is no longer one. */
  private loaded(member: Member): void {
    if (member.state === 'leaving') return;
    clearTimeout(member.timer);
    member.state = member.isSpare ? 'loaded' : 'starting';
    member.timer = member.isSpare ? setTimeout(this.retire.bind(this, member), SPARE_LIFETIME_MS) : setTimeout(endSlowStart, START_MS, member);
    if (member.isSpare) member.loadedAt = performance.now();
    else this.send(member, { type: 'start' });
  }

  private addSparesLater(delayMs = SPARE_DELAY_MS): void {
    this.spareTimer ??= setTimeout(this.addSpares.bind(this), delayMs).unref();
  }

  private addSpares(): void {
    this.spareTimer = undefined;
    const now = performance.now();
    if (now - this.missedAt >= SPARE_LIFETIME_MS) this.sparesWanted = 1;
    if (now - this.usedAt >= SPARE_LIFETIME_MS || this.startFailures > 0 || this.options.opensInspectors || this.host.isShuttingDown()) return;
    const count = [...this.members].filter(({ isSpare }) => isSpare).length;
    for (let i = count; i < this.sparesWanted; i++) this.add(true);
  }

  private spareFailed(problem: string): void {
    // A service manager's signal ends a process that is still loading the application.
    if (!this.host.isShuttingDown()) this.host.log(`a spare handler process failed: ${problem}; starting no other spare for ${SPARE_RETRY_MS} ms`);
    clearTimeout(this.spareTimer);
    this.spareTimer = undefined;
    this.addSparesLater(SPARE_RETRY_MS);
  }

  private add(isSpare = false): void {
    if (this.onEmpty) return;
    const failed = isSpare ? this.spareFailed.bind(this) : this.startFailed.bind(this);
    const flags = process.execArgv.filter(
      (flag, i, all) => !WORKER_ONLY_FLAG.test(flag) && !FLAGS_WITH_VALUE.includes(all[i - 1] ?? ''),
    );
    if (this.options.opensInspectors) flags.push('--inspect=127.0.0.1:0');
    const tag = newTag();
    let child: ChildProcess;
    try {
      child = spawnWithLog([...flags, ...this.options.argv], {
        env: { ...process.env, ...handoff(), [TAG]: tag, [MARKER]: markOf(this.host.capturesLogs), [SPARE]: isSpare ? 'true' : '' },
        // The process leads a group, so that its subprocesses can be killed after it has crashed.
        detached: true,
      });
    } catch (error) {
      failed((error as Error).message);
      return;
    }
    if (!child.pid) {
      child.on('error', (error) => {
        failed(error.message);
      });
      return;
    }
    const timer = setTimeout(() => {
      endSlowStart(member);
    }, START_MS);
    const member: Member = { child, tag, state: 'starting', isSpare, startedAt: performance.now(), jobs: 0, graceMs: 0, timer };
    this.members.add(member);
    child.stdio[FROM_WORKER_FD]?.on('error', () => undefined); // The process has exited, which is handled below.
    const lastMessage = new Promise<void>((resolve) => {
      readLines(child.stdio[TO_WORKER_FD] as Duplex, this.receive.bind(this, member), resolve);
    });
    // The event "close" would also wait for the programs that have inherited the output.
    child.on('exit', (code, signal) => {
      killTree(child);
      void lastMessage.then(this.exited.bind(this, member, signal ? `was killed by ${signal}` : `exited with code ${String(code)}`));
    });
  }

  private receive(member: Member, line: string): void {
    let message: FromProcess;
    try {
      message = JSON.parse(line) as FromProcess;
    } catch {
      killTree(member.child); // The process was killed during a write, or a handler has written to the pipe.
      return;
    }
    const job = member.job ?? member.abandoned?.job;
    if ((message.type === 'failed' || message.type === 'timedOut') && job) job.hasCalledHooks = true;
    // The handler can end before the poller's own request to stop arrives.
    if (message.type === 'returning' && job) job.hasExpired ??= false;
    if (message.type === 'ready') this.ready(member, message.tasks);
    else if (message.type === 'loaded') this.loaded(member);
    else if (message.type === 'reported') this.reuse(member, message.rssBytes);
    else if (message.type === 'log') this.host.log(message.message);
    else if (message.type === 'started') member.job &&= { ...member.job, hasStarted: true };
    else if (message.type !== 'finished') this.host.post(message);
    else if (member.job) this.finished(member, member.job.serial, message);
  }

  /** Reports an attempt that has completed. Any other attempt is reported when its process has exited. */
  private finished(member: Member, serial: number, { outcome, isRunning, rssBytes }: Finished): void {
    this.host.readStops();
    const wasStopped = member.job?.hasExpired !== undefined;
    if (outcome.outcome === 'completed' && !wasStopped) {
      this.host.post({ type: 'kept', serial });
      this.reuse(member, rssBytes);
      this.host.finish(serial, outcome, true);
      return;
    }
    // The time limit can pass during the exit hooks, and must not replace the handler's own outcome.
    if (outcome.outcome !== 'completed' && !wasStopped) this.host.post({ type: 'failed', serial, outcome });
    this.host.post({ type: 'deferred', serial });
    member.unreported = { serial, outcome, job: member.job };
    // The handler has outlasted its grace period after an uncaught error.
    if (isRunning) killTree(member.child);
    this.retire(member);
  }

  /** Kills all programs that the process has started, including those that have left its process group. */
  private killPrograms({ child, tag }: Member): void {
    if (child.pid) killIsolated(child.pid, tag);
  }

  /** Counts a job or a call of success hooks, and makes the process idle unless it has reached one of its limits. */
  private reuse(member: Member, rssBytes: number): void {
    const wasReporting = member.state === 'reporting';
    clearTimeout(member.timer);
    member.job = undefined;
    member.state = 'idle';
    if (++member.jobs >= this.options.maxJobs || rssBytes > this.options.maxBytes) this.retire(member);
    else if (wasReporting || this.successCalls.length > 0) this.announce();
  }

  /** Reports the attempt that has waited for the end of the process, if any. */
  private reportDeferred(member: Member): void {
    const { unreported } = member;
    member.unreported = undefined;
    if (!unreported) return;
    const { serial, outcome, job } = unreported;
    if (job && !job.hasCalledHooks && job.hasExpired === undefined) this.reportExpiry(job.assignment, outcome);
    this.host.finish(serial, outcome, true);
  }

  /** Calls the failure hooks if the exit of a process has taken so long that the total timeout prevents another attempt. */
  private reportExpiry(assignment: Assignment, outcome: Outcome<string>): void {
    if (assignment.ends_at_ms === undefined) return;
    const attempt = new Attempt(NO_SERIAL, assignment, this.host);
    if (Date.now() >= assignment.ends_at_ms) attempt.stop('cancelled', true);
    if (outcome.outcome === 'completed') return;
    void attempt.reportFailure(this.registry, outcome.outcome === 'failed' && new Error(outcome.message), outcome);
  }

  private ready(member: Member, tasks: string[]): void {
    const missing = this.tasks.filter((task) => !tasks.includes(task));
    if (missing.length > 0 || member.isSpare) {
      const cause = member.isSpare ? 'its SDK is older' : `its app lacks the tasks ${missing.join(', ')}`;
      member.problem = `${cause}, so restart the worker if its code has changed`;
      killTree(member.child);
      return;
    }
    clearTimeout(member.timer);
    member.state = 'idle';
    this.wasReady = true;
    this.startFailures = 0;
    this.announce();
    this.addSparesLater();
  }

  /** Asks a process to run its exit hooks and to exit. */
  private retire(member: Member): void {
    clearTimeout(member.timer);
    member.state = 'leaving';
    member.job = undefined;
    const exitMs = SHORT_GRACE_MS / 2 + EXIT_HOOKS_MS + (member.jobs > 0 ? member.graceMs : 0) + FLUSH_MS + 1000;
    member.timer = setTimeout(killTree, Math.min(exitMs, TIMER_MS_MAX), member.child);
    this.send(member, { type: 'exit' });
    this.announce();
  }

  private exited(member: Member, how: string): void {
    const { state, job, abandoned } = member;
    this.killPrograms(member);
    this.reportDeferred(member);
    if (abandoned) this.reportCrash(abandoned.job, abandoned.error);
    clearTimeout(member.timer);
    this.members.delete(member);
    if (this.onEmpty) {
      if (this.members.size === 0) this.onEmpty();
    } else if (member.isSpare) {
      if (state === 'leaving') this.addSparesLater();
      else this.spareFailed(member.problem ?? `it ${how}`);
    } else if (state === 'starting') {
      this.startFailed(member.problem ?? `it ${how}`);
    } else if (state === 'leaving') {
      this.replace(member);
    } else {
      const message = `the handler's process ${how}`;
      const activity = state === 'reporting' ? ` during onSuccess, which may take at most ${SUCCESS_HOOKS_MS} ms` : '';
      this.announce();
      this.host.log(`${message}${job?.hasStarted ? ` during job ${job.assignment.attempt.job_id}` : activity}; replacing it`);
      if (job?.hasStarted) this.reportCrash(job, new Error(message));
      const outcome = { outcome: 'failed', message, stack: `${message}\n`, final: false, delayMs: 0 } as const;
      if (job?.hasStarted) this.host.finish(job.serial, outcome, true);
      else if (job) this.host.post({ type: 'unstarted', serial: job.serial, cause: "the handler's process ended before the job started" });
      this.replace(member);
    }
  }

  private startFailed(problem: string): void {
    if (this.onEmpty) return;
    const message = `a handler process failed to start: ${problem}`;
    // A service manager's signal ends a process that is still loading the application.
    if (!this.wasReady && !this.host.isShuttingDown()) {
      this.host.fail(new Error(`${message}; ${this.options.argv[0] ?? ''} must call app.run()`));
      return;
    }
    this.host.log(`${message}; retrying`);
    const timer = setTimeout(
      () => {
        this.restarts.delete(timer);
        this.add();
      },
      backoffMs(++this.startFailures + 3, RESTART_DELAY_MS_MAX),
    );
    this.restarts.add(timer);
  }

  private reportCrash(job: Job, error: Error): void {
    const attempt = new Attempt(job.serial, job.assignment, this.host);
    const { context } = attempt;
    if (error instanceof Stopped) attempt.stop(error.cause, job.hasExpired);
    if (!job.hasCalledHooks) void attempt.reportFailure(this.registry, error, outcomeOfError(error));
    for (const hook of this.registry.crashHooks) {
      Promise.resolve()
        .then(() => hook(error, context))
        .catch((cause: unknown) => {
          this.host.log(`a process crash hook failed: ${describe(cause)}`);
        });
    }
  }
}
