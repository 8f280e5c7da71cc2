// Runs each submitted task at once, in place of a cluster and its workers. Delays and time limits do not apply. If it
// notices an outcome that a cluster would not have for that reason, it reports a difference.
import { isDeepStrictEqual } from 'node:util';
import type { App } from '../app';
import { countsOf, LOCAL_ID } from '../client/batch';
import type { Submitted } from '../client/submitter';
import type { Assignment } from '../common/assignment';
import type { ReturnedChild } from '../common/children';
import { type Outcome, RETURNED_MESSAGE } from '../common/context';
import { currentContext } from '../common/current';
import { ChronosError } from '../common/errors';
import { decode, reencode } from '../common/json';
import { CHILDREN_LEVEL } from '../common/release';
import { awaitsKey, type DeclaredOptions, type JobRequest, orderedKey, replacedKey, retriesOf } from '../common/request';
import { type Checkpoint, DEFAULTS, type EarlierAttempt, type Job, type Member, type Retry } from '../common/schema';
import { Attempt, type Link } from '../handler/attempt';
import { type Destination, type Parent, TEST_ID } from './diversion';

/** These limits end a task that submits itself or snoozes forever, since no time passes. */
const DEPTH_MAX = 100;
const SNOOZES_MAX = 1000;
const INPUTS_BYTES_MAX = 1 << 20;
/** The outcome of an attempt that was interrupted after a stage. */
const RETURNED = { outcome: 'snoozed', delayMs: 0 } as const;

const isCompleted = (job: Job): boolean => job.state === 'JOB_STATE_COMPLETED';
const isFinished = (job: Job): boolean => job.state !== 'JOB_STATE_PENDING' && job.state !== 'JOB_STATE_RUNNING';
const isUnsuccessful = (job: Job): boolean => isFinished(job) && !isCompleted(job);

/** The job that a key of a parent stands for. */
interface Child {
  job: Job;
  /** The last attempt that has used the key. */
  attempt: string;
  /** This is true if that use created no job. */
  isReceived: boolean;
  /** This is true if an attempt has used the key twice. */
  isAmbiguous: boolean;
}

function newJob(id: string, spec: JobRequest): Job {
  const fields = { attempt: 0, failures: 0, failureReason: 'FAILURE_REASON_UNSPECIFIED', failureMessage: '', position: 0 };
  const history = { createdAtMs: Date.now(), earlierAttempts: [], lastError: '', replacedBy: '', retryOf: '', retriedAs: '', parentId: '', childId: '' };
  const { queue = '', labels = {}, after = [], inBatch: memberOf = '', name = '' } = spec;
  const stored = { ...spec, queue: queue || DEFAULTS.JobSpec.queue, labels, name };
  return { id, spec: stored, state: 'JOB_STATE_PENDING', after, memberOf, ...fields, ...history } as unknown as Job;
}

function memberOf({ id, spec, position, state, result, failureReason, failureMessage }: Job): Member {
  const fixed = { reused: false, exitCode: 0, termSignal: 0, task: spec.task?.name ?? '' };
  return { jobId: id, position, state, result, failureReason, message: failureMessage, ...fixed };
}

function failure(failureReason: Job['failureReason'], failureMessage: string): Partial<Job> {
  return { state: 'JOB_STATE_FAILED', failureReason, failureMessage, lastError: failureMessage.split('\n')[0] ?? '' };
}

function held({ id }: Job, problem = 'holds the unique key'): ChronosError {
  return new ChronosError('ALREADY_EXISTS', `job ${id} ${problem}`, '', 409, id);
}

/** Returns `spec` with the options that a job inherits from its task, by the rules of TaskOptions. */
function withTaskOptions({ retry: own, ...spec }: Job['spec'], { retry: inherited, ...limits }: DeclaredOptions = {}): Job['spec'] {
  const unset = Object.entries(limits).filter(([name]) => !spec[name as keyof typeof limits]);
  const result = { ...spec, ...Object.fromEntries(unset) };
  if ((own as unknown) === null) return { ...result, noRetry: true };
  if (!inherited || spec.noRetry || spec.maxAttempts === 1) return own ? { ...result, retry: own } : result;
  const delays = own && (own.delayMs || own.factorMilli || own.maxDelayMs || own.jitterMilli) ? own : inherited;
  return { ...result, retry: { ...delays, times: own?.times ?? inherited.times ?? DEFAULTS.Retry.times } as Retry };
}

/** Returns the delay before a job's next retry, without its jitter. */
function policyDelayMs({ spec, failures }: Job): number {
  const { delayMs, factorMilli } = { ...DEFAULTS.Retry, ...spec.retry };
  const maxDelayMs = spec.retry?.maxDelayMs ?? Math.max(DEFAULTS.Retry.maxDelayMs, delayMs);
  return Math.min(delayMs * (factorMilli / 1000) ** (failures - 1), maxDelayMs);
}

export class EagerCluster implements Destination {
  readonly jobs = new Map<string, Job>();
  readonly batches = { byKey: new Map<string, string>(), names: new Map<string, string>(), parents: new Map<string, string>() };
  /** The failed jobs that the application has not read. */
  readonly unnoticed = new Set<Job>();
  readonly differences: string[] = [];
  private readonly members = new Map<string, Job[]>();
  /** The children of each job, by queue and key. */
  private readonly children = new Map<string | undefined, Map<string, Child>>();
  private readonly byIdempotencyKey = new Map<string | undefined, { id: string; spec: JobRequest }>();
  /** The unfinished jobs and the last job of each unique key, oldest first. */
  private readonly byUniqueKey = new Map<string | undefined, Job[]>();
  /** The jobs with a delay that the application has not read. */
  private readonly early = new Set<Job>();
  private readonly depths = new Map<string | undefined, number>();
  /** The time that the latest attempt of each job has spent in other jobs. */
  private readonly nestedMs = new Map<string | undefined, number>();
  /** These functions are called when the next job finishes. */
  private readonly sleepers: (() => void)[] = [];
  private readonly deferred: Promise<void>[] = [];

  /** If `interrupts` is true, each handler is interrupted after each stage, unless its job must not start twice. */
  constructor(
    private readonly app: App,
    private readonly interrupts: boolean,
  ) {}

  async submit(request: JobRequest, earlier: readonly Submitted[], parent: Parent | undefined): Promise<Submitted> {
    const { idempotencyKey, traceparent, tracestate, ...spec } = request;
    const name = spec.task?.name ?? '';
    if (!this.app.registry.tasks.has(name)) {
      return new ChronosError('UNIMPLEMENTED', `eager() runs only the app's tasks, and ${name || 'this job'} is not one`);
    }
    const known = this.byIdempotencyKey.get(idempotencyKey);
    if (known && !isDeepStrictEqual(known.spec, spec)) {
      return new ChronosError('ALREADY_EXISTS', 'the idempotency key was used with a different request', '', 409, '', known.id);
    }
    const [siblings, place] = [this.children.get(parent?.jobId) ?? new Map<string, Child>(), `${spec.queue ?? ''} ${parent?.key ?? ''}`];
    const [child, attempt] = [known ? undefined : siblings.get(place), `${parent?.jobId ?? ''} ${parent?.fencingToken ?? 0}`];
    if (child) child.isAmbiguous ||= child.attempt === attempt;
    const forbidsDuplicates = spec.maxAttempts === 1 || spec.unique?.onConflict === 'UNIQUE_CONFLICT_REFUSE';
    if (child?.isAmbiguous && child.isReceived && !forbidsDuplicates) {
      child.isReceived = false; // That submit may have been meant for other work.
      await this.submit({ ...request, idempotencyKey: undefined }, earlier, parent);
    }
    const received = child?.isAmbiguous === false ? Object.assign(child, { attempt, isReceived: true }).job : undefined;
    const existing = known ?? received ?? this.conflict(spec);
    if (existing instanceof ChronosError) return existing;
    const job = existing ? undefined : this.create(spec, earlier);
    if (job instanceof ChronosError) return job;
    const id = (existing ?? job)?.id ?? '';
    if (idempotencyKey) this.byIdempotencyKey.set(idempotencyKey, { id, spec });
    if (!job) return { job_id: id, existing: true };
    job.parentId = parent?.jobId ?? '';
    if (parent?.key && !child) this.children.set(parent.jobId, siblings.set(place, { job, attempt, isReceived: false, isAmbiguous: false }));
    await this.start(job, { traceparent, tracestate });
    return { job_id: id, existing: false };
  }

  respond(method: string, path: string, body: string): string | Promise<string> | undefined {
    if (path === '/v1/RetryJobs') return this.retry(JSON.parse(body) as { jobIds: string[]; fromStart?: boolean });
    if (path === '/v1/ListMembers') {
      const { jobId, states } = JSON.parse(body) as { jobId: string; states: string[] };
      const members = this.members.get(jobId)?.filter(({ state }) => states.length === 0 || states.includes(state)) ?? [];
      this.notice(jobId);
      return reencode({ members: members.map(memberOf) });
    }
    const job = method === 'GET' ? this.find(path.replace(/^\/v1\/jobs\/|\?follow_replacements=true$/g, '')) : undefined;
    if (!job) return undefined;
    this.notice(job.id);
    if (currentContext()?.jobId !== job.id) this.early.delete(job); // It is not the job's own hook.
    // A wait reads replaced_by before it renames the fields. A cluster keeps no progress of a finished job.
    return reencode({ job: { ...job, replaced_by: job.replacedBy, progress: isFinished(job) ? undefined : job.progress } });
  }

  private async start(job: Job, fields: Partial<Assignment>): Promise<void> {
    // A handler must not wait for a job whose turn may come only after its own. The enclosing submit waits instead.
    const defers = !this.isReady(job) && currentContext();
    const end = this.run(job, fields);
    if (defers) this.deferred.push(end);
    else await end;
    while (!currentContext() && this.deferred.length > 0) await this.deferred.shift();
  }

  /** Retries one job, and returns the response. Returns undefined for a batch, a member, a returned child, its parent, or a job with dependencies or cancelled dependents. */
  private retry({ jobIds, fromStart }: { jobIds: string[]; fromStart?: boolean }): Promise<string> | undefined {
    const old = jobIds.length === 1 ? this.jobs.get(jobIds[0] ?? '') : undefined;
    if (!old || old.memberOf || old.after.length > 0 || old.childId) return undefined;
    if ([...this.jobs.values()].some((job) => job.childId === old.id || job.callbackId === old.id)) return undefined;
    if ([...this.jobs.values()].some((job) => job.after.includes(old.id) && job.state === 'JOB_STATE_CANCELLED')) return undefined;
    const respond = (id: string, existing: boolean): string => JSON.stringify({ results: [{ job_id: id, existing }] });
    if (!isUnsuccessful(old)) throw new ChronosError('FAILED_PRECONDITION', `job ${old.id} has neither failed nor been cancelled`, '', 409);
    this.notice(old.id);
    const holder = old.retriedAs ? undefined : this.holdersOf(old.spec)[0];
    if (holder && (holder.spec.queue !== old.spec.queue || holder.spec.task?.name !== old.spec.task?.name)) throw held(holder);
    const existingId = old.retriedAs || holder?.id;
    if (existingId) return Promise.resolve(respond(existingId, true));
    const job = this.create(old.spec, []);
    if (job instanceof ChronosError) throw job;
    [old.retriedAs, job.retryOf] = [job.id, old.id];
    if (old.checkpoint && !fromStart) job.checkpoint = old.checkpoint;
    job.parentId = old.parentId ?? '';
    if (!fromStart) this.children.set(job.id, this.keptChildren(old));
    return this.start(job, { origin_id: this.originOf(old.id) }).then(() => respond(job.id, false));
  }

  private originOf(id = ''): string {
    for (let earlier; (earlier = this.jobs.get(id)?.retryOf); ) id = earlier;
    return id;
  }

  /** Returns the children that a job does not submit again after its own failure. */
  private keptChildren({ id }: Job): Map<string, Child> {
    const isKept = ({ job, isAmbiguous }: Child): boolean => isAmbiguous || job.attempt === 0 || job.spec.maxAttempts === 1;
    return new Map([...(this.children.get(id) ?? [])].filter(([, child]) => isKept(child)));
  }

  /** Waits for the child that a job's handler has returned, and gives the job its outcome. */
  private async takeOutcome(job: Job, { id, callbackId }: ReturnedChild): Promise<void> {
    const ids = callbackId ? [id, callbackId] : [id];
    const children = (): Job[] => ids.flatMap((each) => this.find(each) ?? []);
    if (ids.some((each) => this.originOf(this.find(each)?.parentId) !== this.originOf(job.id))) {
      this.finish(job, failure('FAILURE_REASON_ERROR', `the handler has returned job ${id}, which is not its child`));
      return;
    }
    Object.assign(job, { state: 'JOB_STATE_PENDING', childId: id, callbackId });
    while (!children().every(isFinished)) await new Promise<void>((resolve) => this.sleepers.push(resolve));
    for (const each of ids) this.notice(each);
    const other = children().find(isUnsuccessful);
    if (!other) delete job.checkpoint;
    const end = other && failure('FAILURE_REASON_CHILD', `its child ${other.id} did not complete: ${other.failureMessage}`);
    this.finish(job, end ?? { state: 'JOB_STATE_COMPLETED', result: children().at(-1)?.result });
  }

  private differs(difference: string): void {
    const message = `eager() differs from a cluster: ${difference}`;
    this.differences.push(message);
    process.emitWarning(`chronos: ${message}; test this case with a cluster`);
  }

  private holdersOf(spec: JobRequest): Job[] {
    return this.byUniqueKey.get(spec.unique?.key)?.filter((job) => !isFinished(job)) ?? [];
  }

  /** Returns the job that a submit returns because of its unique key, or the error with which it is rejected. */
  private conflict(spec: JobRequest): Job | ChronosError | undefined {
    const holders = this.holdersOf(spec);
    const [oldest, newest] = [holders[0], holders.at(-1)];
    if (!oldest || !newest) return undefined;
    if (spec.unique?.onConflict === 'UNIQUE_CONFLICT_REFUSE') return held(oldest);
    if (oldest.spec.queue !== newJob('', spec).spec.queue) return held(oldest, 'holds the unique key in another queue');
    const holder = replacedKey(spec) ? newest : oldest;
    if (!awaitsKey(spec) && holder.spec.task?.name !== spec.task?.name) return held(holder, 'holds the unique key for another task');
    if (!orderedKey(spec)) return holder;
    const isMixed = awaitsKey(spec) ? replacedKey(newest.spec) : awaitsKey(newest.spec);
    return isMixed ? held(newest, "holds the unique key, and the rules 'wait' and 'replace' cannot be mixed") : undefined;
  }

  private create(spec: JobRequest, earlier: readonly Submitted[]): Job | ChronosError {
    const depth = (this.depths.get(currentContext()?.jobId) ?? 0) + 1;
    if (depth > DEPTH_MAX) return new ChronosError('RESOURCE_EXHAUSTED', `eager() nests at most ${DEPTH_MAX} jobs`);
    const idOf = (ref: string): string => (earlier[Number(ref.slice(1))] as { job_id?: string } | undefined)?.job_id ?? ref;
    const after = [...new Set(spec.after?.map((ref) => (ref.startsWith('#') ? idOf(ref) : ref)))];
    const position = after.find((ref) => ref.startsWith('#'));
    if (position) return new ChronosError('INVALID_ARGUMENT', `spec.after: ${position} is not an earlier job of this call`, '', 400);
    const unknown = [...after.filter((id) => !this.find(id)), ...(spec.afterRun ?? [])].join(', ');
    if (unknown) return new ChronosError('NOT_FOUND', `the upstream job ${unknown} was not submitted during eager()`, '', 404);

    const job = newJob(`${TEST_ID}${this.jobs.size + 1}`, { ...spec, after });
    this.jobs.set(job.id, job);
    this.depths.set(job.id, depth);
    if (spec.unique?.key) this.takeKey(job, spec.unique.key, earlier);
    if (spec.delayMs || (spec.runAtMs ?? 0) > Date.now()) this.early.add(job);
    if (job.memberOf) {
      const members = this.members.get(job.memberOf) ?? [];
      job.position = members.push(job) - 1;
      this.members.set(job.memberOf, members);
    }
    return job;
  }

  private takeKey(job: Job, key: string, earlier: readonly Submitted[]): void {
    const [holders, last] = [this.holdersOf(job.spec), this.byUniqueKey.get(key)?.at(-1)];
    const isOfThisCall = (other: Job): boolean => earlier.some((result) => 'job_id' in result && result.job_id === other.id);
    if (last && holders.length === 0 && !awaitsKey(job.spec) && (this.early.has(last) || isOfThisCall(last))) {
      this.differs(`job ${last.id} has run at once, but would still hold the unique key ${key}`);
    }
    const waiting = holders.at(-1);
    if (replacedKey(job.spec) && waiting?.attempt === 0) {
      this.finish(waiting, { state: 'JOB_STATE_CANCELLED', failureMessage: `replaced by ${job.id}`, replacedBy: job.id });
    }
    this.byUniqueKey.set(key, [...holders, job]);
  }

  private finish(job: Job, fields: Partial<Job>): void {
    Object.assign(job, fields);
    if (job.state === 'JOB_STATE_FAILED') this.unnoticed.add(job);
    for (const wake of this.sleepers.splice(0)) wake();
  }

  /** Records that the application has read the outcome of a job or a batch. */
  private notice(id: string): void {
    for (const job of this.members.get(id) ?? [this.jobs.get(id)]) if (job) this.unnoticed.delete(job);
  }

  /** Returns a job, or the job of a batch, whose members have all been submitted by the time that its id is known. */
  private find(id: string): Job | undefined {
    if (!id.startsWith(LOCAL_ID)) return this.jobs.get(id);
    const members = this.members.get(id) ?? [];
    const counts = countsOf(members);
    const batch = { ...counts, reused: 0, closed: true, expired: false, closeByMs: 0, cancelledDependents: [] };
    const job = { ...newJob(id, { batch: {}, name: this.batches.names.get(id) }), createdAtMs: members[0]?.createdAtMs ?? 0, batch };
    job.parentId = this.batches.parents.get(id) ?? '';
    if (!members.every(isFinished)) return job;
    const [first, others] = [members.find(isUnsuccessful), counts.total - counts.completed];
    const end = first && failure('FAILURE_REASON_MEMBERS', `${others} of ${counts.total} members did not complete: ${first.failureMessage}`);
    return { ...job, state: 'JOB_STATE_COMPLETED', ...end, result: { batch: id, ...counts } };
  }

  private upstreamOf(job: Job): Job[] {
    return job.after.flatMap((id) => this.find(id) ?? []);
  }

  /** Returns true if a job waits neither for its unique key nor for an upstream job. */
  private isReady(job: Job): boolean {
    const upstream = this.upstreamOf(job);
    const isDecided = job.spec.when !== 'DEPENDENCY_RULE_ALL_DONE' && upstream.some(isUnsuccessful);
    return (this.holdersOf(job.spec)[0] ?? job) === job && (isDecided || upstream.every(isFinished));
  }

  /** Returns the fields of an assignment that describe the upstream jobs, or undefined if the job must not run. */
  private dependencies(dependent: Job): Partial<Assignment> | undefined {
    const [upstream, { when }] = [this.upstreamOf(dependent), dependent.spec];
    const failures = upstream.filter(isUnsuccessful);
    if (when !== 'DEPENDENCY_RULE_ALL_DONE' && (when === 'DEPENDENCY_RULE_ANY_FAILED') !== failures.length > 0) return undefined;
    this.noticeUpstream(dependent);
    const keyOf = (job: Job): string => {
      const isUnique = upstream.every((other) => other === job || other.spec.name !== job.spec.name);
      return (isUnique && job.spec.name) || job.id;
    };
    const done = upstream.filter((job) => isCompleted(job) || job.batch);
    const inputs = Object.fromEntries(done.map((job) => [keyOf(job), job.result ?? null]));
    const bytes = Object.values(inputs).reduce((sum: number, result) => sum + (result === null ? 0 : Buffer.byteLength(reencode(result))), 0);
    if (bytes > INPUTS_BYTES_MAX) this.differs(`the inputs of job ${dependent.id} exceed the limit of 1 MiB`);
    return {
      inputs,
      input_tasks: Object.fromEntries(done.map((job) => [keyOf(job), job.spec.task?.name ?? ''])),
      upstream_failures: failures.map(({ id, spec, state, failureReason, failureMessage }) => (
        { name: spec.name, jobId: id, state, failureReason, failureMessage, lastLine: failureMessage }
      )),
    };
  }

  /** Records that a job handles the failures of its upstream jobs, and those for which they were cancelled. */
  private noticeUpstream(job: Job): void {
    for (const upstream of this.upstreamOf(job)) {
      this.notice(upstream.id);
      if (upstream.state === 'JOB_STATE_CANCELLED') this.noticeUpstream(upstream);
    }
  }

  private async run(job: Job, fields: Partial<Assignment>): Promise<void> {
    while (!isFinished(job) && !this.isReady(job)) await new Promise<void>((resolve) => this.sleepers.push(resolve));
    if (isFinished(job)) return;
    const dependencies = this.dependencies(job);
    if (!dependencies) {
      this.finish(job, { state: 'JOB_STATE_CANCELLED', failureMessage: 'its upstream jobs did not finish as required' });
      return;
    }
    job.state = 'JOB_STATE_RUNNING';
    job.spec = withTaskOptions(job.spec, this.app.registry.tasks.get(job.spec.task?.name ?? '')?.options);
    for (let leftMs = job.spec.totalTimeoutMs || Infinity, snoozes = 0; ; ) {
      const isLast = job.failures >= retriesOf(job.spec);
      const outcome = await this.attempt(job, { ...dependencies, ...fields, retry_delay_ms: isLast ? -1 : 1 });
      if (outcome.outcome === 'completed') return outcome.child && this.takeOutcome(job, outcome.child);
      if (outcome.outcome === 'failed') {
        if (job.spec.retry) job.failures++;
        if (isLast || outcome.final) {
          this.finish(job, { ...failure('FAILURE_REASON_ERROR', outcome.message), outputText: `${job.outputText ?? ''}${outcome.stack}` });
          return;
        }
      } else if (outcome !== RETURNED && ++snoozes >= SNOOZES_MAX) {
        this.finish(job, failure('FAILURE_REASON_ERROR', `the task snoozed ${SNOOZES_MAX} times during eager()`));
        return;
      }
      if (outcome !== RETURNED) this.children.set(job.id, outcome.outcome === 'failed' ? this.keptChildren(job) : new Map<string, Child>());
      const [end, message] = outcome.outcome === 'failed' ? ['ATTEMPT_END_FAILED', outcome.message] : ['ATTEMPT_END_SNOOZED', outcome === RETURNED ? RETURNED_MESSAGE : ''];
      job.earlierAttempts.push({ attempt: job.attempt, end, message, finishedAtMs: Date.now() } as EarlierAttempt);
      leftMs -= outcome.delayMs || (outcome.outcome === 'failed' ? policyDelayMs(job) : 0);
      if (leftMs > 0) continue;
      this.differs(`job ${job.id} runs again, although the delay would exceed its total timeout`);
      leftMs = Infinity;
    }
  }

  /** Runs the job's next attempt. If it has a result, this completes the job and calls its hooks. */
  private async attempt(job: Job, fields: Partial<Assignment>): Promise<Outcome<string>> {
    const { id, spec, failures, position } = job;
    const assignment = {
      attempt: { job_id: id, attempt: ++job.attempt, fencing_token: job.attempt },
      task: spec.task?.name,
      input: spec.task?.input,
      queue: spec.queue,
      labels: spec.labels,
      member_of: job.memberOf,
      failures,
      position,
      checkpoint: job.checkpoint,
      kill_grace_ms: spec.killGraceMs || DEFAULTS.JobSpec.killGraceMs,
      level: CHILDREN_LEVEL,
      at_most_once: spec.maxAttempts === 1,
      ...fields,
    };
    delete job.outputText;
    let returned: typeof RETURNED | undefined;
    const link: Link = {
      isIsolated: false,
      capturesLogs: false,
      omitsDurations: true,
      destination: this,
      post(event) {
        if (event.type === 'output') job.outputText = (job.outputText ?? '') + event.text;
        if (event.type === 'progress') job.progress = { doneMilli: event.progress.done_milli, text: event.progress.text };
        if (event.type === 'returning') returned = RETURNED;
        if (event.type !== 'save') return;
        job.checkpoint = decode(event.checkpoint) as Checkpoint;
        queueMicrotask(attempt.receiveSaveReply.bind(attempt, event));
      },
      readStops: () => undefined,
      isDraining: () => false,
      isShuttingDown: () => false,
      interruptsAfterStage: () => this.interrupts,
      log: process.emitWarning.bind(process),
    };
    // Each attempt decodes its own copy, as on a worker.
    const attempt = new Attempt(0, decode(reencode(assignment)) as Assignment, link);
    const [startedAt, limitMs] = [performance.now(), spec.runTimeoutMs || DEFAULTS.JobSpec.runTimeoutMs];
    this.nestedMs.set(id, 0);
    const outcome = await new Promise<Outcome<string>>(attempt.run.bind(attempt, this.app.registry));
    const [elapsedMs, caller] = [performance.now() - startedAt, currentContext()?.jobId];
    this.nestedMs.set(caller, (this.nestedMs.get(caller) ?? 0) + elapsedMs);
    if (limitMs > 0 && elapsedMs - (this.nestedMs.get(id) ?? 0) > limitMs) this.differs(`job ${id} was not stopped at its time limit`);
    if (outcome.outcome === 'snoozed' && outcome.isDraining) return RETURNED;
    if (outcome.outcome !== 'completed') return returned ?? outcome;
    if (outcome.child) return outcome;
    delete job.checkpoint;
    this.finish(job, { state: 'JOB_STATE_COMPLETED', result: decode(outcome.result) });
    await attempt.reportSuccess(this.app.registry, outcome.result);
    return outcome;
  }
}
