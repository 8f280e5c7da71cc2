// Runs each submitted task at once, in place of a cluster and its workers. Delays and time limits do not apply.
import type { App } from './app';
import { Attempt, type Link } from './attempt';
import { countsOf, LOCAL_ID } from './batch';
import type { Outcome } from './context';
import { currentContext } from './current';
import { type Destination, TEST_ID } from './diversion';
import { ChronosError } from './errors';
import { reencode } from './json';
import { type JobRequest, retriesOf } from './request';
import { DEFAULTS, type Job, type Member } from './schema';
import type { Assignment } from './shared';
import type { Submitted } from './submitter';

/** These limits end a task that submits itself or snoozes forever, since no time passes. */
const DEPTH_MAX = 100;
const SNOOZES_MAX = 1000;

const isCompleted = (job: Job): boolean => job.state === 'JOB_STATE_COMPLETED';
const isFailed = (job: Job): boolean => job.state === 'JOB_STATE_FAILED';

function newJob(id: string, spec: JobRequest): Job {
  const fields = { attempt: 0, failures: 0, failureReason: 'FAILURE_REASON_UNSPECIFIED', failureMessage: '', position: 0 };
  const { queue = DEFAULTS.JobSpec.queue, labels = {}, after = [], inBatch: memberOf = '' } = spec;
  const job = { id, spec: { ...spec, queue, labels }, state: 'JOB_STATE_RUNNING', after, memberOf, ...fields };
  return job as unknown as Job;
}

function memberOf({ id, spec, position, state, result, failureReason, failureMessage }: Job): Member {
  const fixed = { reused: false, exitCode: 0, termSignal: 0, task: spec.task?.name ?? '' };
  return { jobId: id, position, state, result, failureReason, message: failureMessage, ...fixed };
}

export class EagerCluster implements Destination {
  readonly jobs = new Map<string, Job>();
  readonly batches = new Map<string, string>();
  /** The failed jobs that the application has not read. */
  readonly unnoticed = new Set<Job>();
  private readonly members = new Map<string, Job[]>();
  private readonly byIdempotencyKey = new Map<string | undefined, string>();
  private readonly byUniqueKey = new Map<string | undefined, string>();
  private readonly depths = new Map<string | undefined, number>();
  private readonly ends = new Map<string, Promise<void>>();
  private readonly deferred: Promise<void>[] = [];

  constructor(private readonly app: App) {}

  async submit(request: JobRequest, earlier: readonly Submitted[]): Promise<Submitted> {
    const { idempotencyKey, traceparent, tracestate, ...spec } = request;
    const name = spec.task?.name ?? '';
    if (!this.app.registry.tasks.has(name)) {
      return new ChronosError('UNIMPLEMENTED', `eager() runs only the app's tasks, and ${name || 'this job'} is not one`);
    }
    const { key, onConflict } = spec.unique ?? {};
    const previous = onConflict === 'UNIQUE_CONFLICT_WAIT' ? this.byUniqueKey.get(key) : undefined;
    const holder = previous || onConflict === 'UNIQUE_CONFLICT_REPLACE' ? undefined : this.byUniqueKey.get(key);
    const existing = this.byIdempotencyKey.get(idempotencyKey) ?? (onConflict === 'UNIQUE_CONFLICT_REFUSE' ? undefined : holder);
    if (existing) return { job_id: existing, existing: true };
    if (holder) return new ChronosError('ALREADY_EXISTS', `job ${holder} holds the unique key`, '', 409, holder);
    const depth = (this.depths.get(currentContext()?.jobId) ?? 0) + 1;
    if (depth > DEPTH_MAX) return new ChronosError('RESOURCE_EXHAUSTED', `eager() nests at most ${DEPTH_MAX} jobs`);
    const idOf = (ref: string): string => (earlier[Number(ref.slice(1))] as { job_id?: string } | undefined)?.job_id ?? ref;
    const after = (spec.after ?? []).map((ref) => (ref.startsWith('#') ? idOf(ref) : ref));
    const unknown = [...after.filter((id) => !this.find(id)), ...(spec.afterRun ?? [])].join(', ');
    if (unknown) return new ChronosError('NOT_FOUND', `the upstream job ${unknown} was not submitted during eager()`, '', 404);

    const job = newJob(`${TEST_ID}${this.jobs.size + 1}`, { ...spec, after });
    this.jobs.set(job.id, job);
    this.depths.set(job.id, depth);
    this.byIdempotencyKey.set(idempotencyKey, job.id);
    if (key) this.byUniqueKey.set(key, job.id);
    if (job.memberOf) {
      const members = this.members.get(job.memberOf) ?? [];
      job.position = members.push(job) - 1;
      this.members.set(job.memberOf, members);
    }
    const end = this.run(job, { traceparent, tracestate }, previous).finally(() => {
      if (this.byUniqueKey.get(key) === job.id) this.byUniqueKey.delete(key);
    });
    this.ends.set(job.id, end);
    // A handler must not wait for a job whose turn may come only after its own. The enclosing submit waits instead.
    if (previous && currentContext()) this.deferred.push(end);
    else await end;
    while (!currentContext() && this.deferred.length > 0) await this.deferred.shift();
    return { job_id: job.id, existing: false };
  }

  respond(method: string, path: string, body: string): string | undefined {
    if (path === '/v1/ListMembers') {
      const { jobId, states } = JSON.parse(body) as { jobId: string; states: string[] };
      const members = this.members.get(jobId)?.filter(({ state }) => states.length === 0 || states.includes(state)) ?? [];
      this.notice(jobId);
      return reencode({ members: members.map(memberOf) });
    }
    const job = method === 'GET' ? this.find(path.replace('/v1/jobs/', '')) : undefined;
    if (job) this.notice(job.id);
    return job && reencode({ job });
  }

  /** Records that the application has read the outcome of a job or a batch. */
  private notice(id: string): void {
    for (const job of this.members.get(id) ?? [this.jobs.get(id)]) if (job) this.unnoticed.delete(job);
  }

  /** Returns a job, or the job of a batch, whose members have all run by the time that its id is known. */
  private find(id: string): Job | undefined {
    if (!id.startsWith(LOCAL_ID)) return this.jobs.get(id);
    const counts = countsOf(this.members.get(id) ?? []);
    const batch = { ...counts, reused: 0, closed: true, expired: false, closeByMs: 0, cancelledDependents: [] };
    const state = counts.completed === counts.total ? 'JOB_STATE_COMPLETED' : 'JOB_STATE_FAILED';
    return { ...newJob(id, { batch: {} }), state, batch, result: { batch: id, ...counts } };
  }

  /** Returns the fields of an assignment that describe the upstream jobs, or undefined if the job must not run. */
  private dependencies({ after, spec }: Job): Partial<Assignment> | undefined {
    const upstream = after.flatMap((id) => this.find(id) ?? []);
    const [isAllDone, isAnyFailed] = [spec.when === 'DEPENDENCY_RULE_ALL_DONE', spec.when === 'DEPENDENCY_RULE_ANY_FAILED'];
    if (!isAllDone && !(isAnyFailed ? upstream.some(isFailed) : upstream.every(isCompleted))) return undefined;
    for (const id of after) this.notice(id);
    const keyOf = (job: Job): string => {
      const isUnique = upstream.every((other) => other === job || other.spec.name !== job.spec.name);
      return (isUnique && job.spec.name) || job.id;
    };
    const inputs = upstream.filter((job) => isCompleted(job) || job.batch);
    return {
      inputs: Object.fromEntries(inputs.map((job) => [keyOf(job), job.result ?? null])),
      input_tasks: Object.fromEntries(inputs.map((job) => [keyOf(job), job.spec.task?.name ?? ''])),
      upstream_failures: upstream.filter((job) => !isCompleted(job)).map(({ id, spec, state, failureReason, failureMessage }) => (
        { name: spec.name, jobId: id, state, failureReason, failureMessage, lastLine: failureMessage }
      )),
    };
  }

  private async run(job: Job, trace: Pick<Assignment, 'traceparent' | 'tracestate'>, previous?: string): Promise<void> {
    for (const id of previous ? [previous] : job.after) await this.ends.get(id);
    const dependencies = this.dependencies(job);
    if (!dependencies) {
      Object.assign(job, { state: 'JOB_STATE_CANCELLED', failureMessage: 'its upstream jobs did not finish as required' });
      return;
    }
    for (;;) {
      const isLast = job.failures >= retriesOf(job.spec);
      const outcome = await this.attempt(job, { ...dependencies, ...trace, retry_delay_ms: isLast ? -1 : 1 });
      if (outcome.outcome === 'completed') {
        Object.assign(job, { state: 'JOB_STATE_COMPLETED', result: this.app.client.decode(outcome.result) });
        return;
      }
      if (outcome.outcome === 'snoozed') {
        if (job.attempt - job.failures < SNOOZES_MAX) continue;
        job.failureMessage = `the task snoozed ${SNOOZES_MAX} times during eager()`;
      } else {
        job.failures++;
        if (!isLast && !outcome.final) continue;
        Object.assign(job, { failureMessage: outcome.message, outputText: `${job.outputText ?? ''}${outcome.stack}` });
      }
      this.unnoticed.add(Object.assign(job, { state: 'JOB_STATE_FAILED', failureReason: 'FAILURE_REASON_ERROR' }));
      return;
    }
  }

  private attempt(job: Job, fields: Partial<Assignment>): Promise<Outcome<string>> {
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
      ...fields,
    };
    delete job.outputText;
    const link: Link = {
      isIsolated: false,
      capturesLogs: false,
      post(event) {
        if (event.type === 'output') job.outputText = (job.outputText ?? '') + event.text;
        if (event.type === 'progress') job.progress = { doneMilli: event.progress.done_milli, text: event.progress.text };
      },
      readStops: () => undefined,
      log: process.emitWarning.bind(process),
    };
    // Each attempt decodes its own copy, as on a worker.
    const attempt = new Attempt(0, this.app.client.decode(reencode(assignment)) as Assignment, link);
    return new Promise(attempt.run.bind(attempt, this.app.registry));
  }
}
