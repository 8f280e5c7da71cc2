// The public methods of the client. Submits, waits and schedules have their own files, and share its Connection.
import { checkTaskFilter } from '../common/advice';
import { ChronosError, hasCode, WaitTimeout } from '../common/errors';
import { camelCase, encode, query } from '../common/json';
import type { Middleware } from '../common/middleware';
import { Namespace } from '../common/namespace';
import { recall, recorded, script } from '../common/repeated-start';
import { wireForm, type WithDates } from '../common/options';
import { required } from '../common/release';
import { prefixed, type JobOptions, type JobRequest, type Step, type SubmitOptions, type TraceContext } from '../common/request';
import type * as api from '../common/schema';
import type { Job as JobInfo } from '../common/schema';
import { checkOptions, type ConnectionOptions } from '../common/settings';
import { snapshot } from '../common/snapshot';
import { resolveSettings, type Settings, Transient } from '../common/transport';
import { checkExact } from '../common/values';
import { TaskSchemas } from '../handler/task-schemas';
import { Batch, type BatchOptions, BatchSubmit, readMembers, upstreamBatch, withBatchKey } from './batch';
import { Connection, type Interceptor, LAST_RESPONSE_MS } from './connection';
import type { ScheduleChanges } from './deployment';
import { Encoder } from './encoder';
import { Job, type JobWaitOptions, type ResumeOptions, retryRequest, type WaitOptions } from './job';
import { contentDigest } from './parents';
import { type ApprovalInfo, type ApproveOptions, Run, runOfJob } from './run';
import { type Params, type PauseOptions, ScheduleCalls, type ScheduleFilter, type ScheduleOptions, type ScheduleRequest, type TriggerOptions } from './schedule-calls';
import { isFinished } from './streams';
import { BatchError, Submits } from './submits';
import { accepted, bulkKey, type Submitted, submittedOf } from './submitter';
import { awaited, deadlineOf, jobPath, type RawJob, resultOf, Waits } from './waits';

/** The limit of `CancelJobListRequest.jobIds`. */
const CANCEL_LIST_MAX = 1000;

export interface ClientOptions extends ConnectionOptions {
  /** A call fails if the cluster has not responded this long after it was made. The default is 30 seconds. */
  callTimeoutMs?: number | undefined;
  /** Returns the trace context for a submit that has none of its own. */
  trace?: (() => TraceContext | undefined) | undefined;
  /** If this is true, an input or result that JSON would change, such as a Date without a schema, is rejected. It is the default of an app. */
  strict?: boolean | undefined;
}

/** @internal */
export const CLIENT_OPTIONS = ['address', 'token', 'tokenFile', 'tls', 'callTimeoutMs', 'trace', 'strict'] as const;

/** The options of `submitMany` that apply to the whole call. */
export interface SubmitManyOptions extends Pick<SubmitOptions, 'idempotencyKey'> {
  /**
   * If true, the other jobs are submitted even if a job cannot be converted to JSON. Otherwise they fail with the
   * reason "not-sent".
   */
  partial?: boolean | undefined;
}

/** The filters of a job list. */
export type JobFilter = WithDates<Omit<api.Input<api.ListJobsRequest>, 'pageToken'>, 'createdAfterMs' | 'createdBeforeMs'>;

/** A client of one cluster. It connects on first use, and its idle connections do not keep the process alive. */
export class Client {
  /** @internal */
  readonly settings: Settings;
  /** @internal */
  readonly schemas: TaskSchemas;
  /** @internal */
  namespace = new Namespace();
  /** @internal */
  readonly connection: Connection;

  readonly #encoder: Encoder;
  readonly #waits: Waits;
  readonly #submits: Submits;
  readonly #schedules: ScheduleCalls;

  constructor(options: ClientOptions = {}) {
    checkOptions('a client', options, CLIENT_OPTIONS);
    this.settings = resolveSettings(options);
    // With 0, a call still has time for one try.
    const callTimeoutMs = options.callTimeoutMs === 0 ? LAST_RESPONSE_MS : (options.callTimeoutMs ?? 30_000);
    if (!(callTimeoutMs >= 0)) throw new RangeError('callTimeoutMs must be a number that is not negative');
    this.schemas = new TaskSchemas(options.strict === true);
    this.connection = new Connection(this.settings, callTimeoutMs);
    this.#encoder = new Encoder(this.schemas, options.trace);
    this.#waits = new Waits(this.connection);
    this.#submits = new Submits(this, this.connection, this.#encoder, this.#waits);
    this.#schedules = new ScheduleCalls(this, this.connection, this.#encoder, () => this.#submits.newKey());
  }

  /** @internal */
  get middleware(): Middleware<JobRequest[]>[] {
    return this.#submits.middleware;
  }

  /** @internal An outbox prepares jobs like a submit, but stores them. */
  get preparation(): { submits: Submits; encoder: Encoder } {
    return { submits: this.#submits, encoder: this.#encoder };
  }

  /** @internal */
  get intercept(): Interceptor | undefined {
    return this.connection.intercept;
  }

  /** Submits a job. When the promise is fulfilled, the job is on the disks of a majority of the nodes. */
  async submit<Result = unknown>(job: JobRequest<Result>): Promise<Job<Result>> {
    if (script.isRepeated) return this.job(recall(job, 1)[0]);
    return recorded(job, 1, () => this.#submits.one<Result>(job, this.connection.deadline()), ({ id }) => [id]);
  }

  /**
   * Submits any number of jobs, and returns their handles in the same order. If some are rejected, the others are still
   * submitted, and the call throws BatchError. If one is not JSON, none is submitted unless `partial` is set. For 24
   * hours, a call with the same `idempotencyKey` and the same jobs returns the same handles. A large bulk submit
   * takes several requests, and the call timeout applies to each of them.
   */
  async submitMany<Result = unknown>(
    jobs: Iterable<JobRequest<Result>>,
    { idempotencyKey, partial = false }: SubmitManyOptions = {},
  ): Promise<Job<Result>[]> {
    const key = prefixed(this.schemas.prefix, idempotencyKey);
    // An iterator can reuse its objects, whereas the jobs of an array are usually encoded at once.
    const copies = !Array.isArray(jobs) || (jobs as JobRequest[]).some((job) => this.#submits.needsPreparation(job));
    const all = Array.from(jobs, (given, i) => {
      const job = copies ? snapshot(given) : given;
      return key && !job.idempotencyKey ? { ...job, idempotencyKey: bulkKey(key, i) } : job;
    });
    if (script.isRepeated) return recall(all, all.length).map((id) => this.job(id));
    return recorded(all, all.length, () => this.#submitAll<Result>(all, partial), (handles) => handles.map(({ id }) => id));
  }

  #submitAll<Result>(jobs: JobRequest[], partial: boolean): Promise<Job<Result>[]> {
    return this.#submits.around(jobs, async (requests) => {
      const results = await this.#submits.all(requests, { partial });
      const handles = results.map((result) => (result instanceof ChronosError ? result : this.#submits.handle<Result>(result)));
      if (handles.every((handle) => handle instanceof Job)) return handles;
      throw new BatchError(handles);
    });
  }

  /**
   * Submits up to 100,000 jobs as a batch, and a callback that runs when they have all completed. In a task, the
   * idempotency key defaults to one that all retries of the job share for `name`. A repeated call cancels and replaces
   * a batch that was left incomplete with other members. If a complete one has other members or another callback, the
   * call throws ALREADY_EXISTS, or Final with the default key. If a queue is full, the call waits until the call timeout
   * passes without progress.
   */
  async submitBatch<Result = unknown>(
    members: Iterable<JobRequest>,
    callback?: JobRequest<Result>,
    options: BatchOptions = {},
  ): Promise<Batch<Result>> {
    checkOptions('a batch', options, ['name', 'idempotencyKey']);
    const all = [...readMembers(members), ...(callback ? readMembers([callback]) : [])];
    const [subject, count] = [['batch', options.name, all.length], callback ? 2 : 1];
    if (script.isRepeated) {
      const [id, callbackId] = recall(subject, count);
      return new Batch(this, id, true, callbackId ? this.job(callbackId) : undefined);
    }
    const submit = (): Promise<Batch<Result>> => this.#submitBatch(all, Boolean(callback), options);
    return recorded(subject, count, submit, (batch) => (callback ? [batch.id, batch.callback.id] : [batch.id]));
  }

  /** If `hasCallback` is true, the last job is the callback. */
  #submitBatch<Result>(jobs: JobRequest[], hasCallback: boolean, options: BatchOptions): Promise<Batch<Result>> {
    return withBatchKey(this, options, this.schemas.prefix, (key, planner) =>
      this.#submits.around(jobs, async (requests) => {
        const last = hasCallback ? requests.at(-1) : undefined;
        if (last) await this.#encoder.prepare(last); // An invalid input must throw before any member runs.
        const send = (jobs: JobRequest[]): Promise<Submitted[]> => this.#submits.all(jobs, { isOrdered: true });
        const members = last ? requests.slice(0, -1) : requests;
        const submit = new BatchSubmit(this, send, key, this.connection.callTimeoutMs, contentDigest(this.connection, members, last), planner);
        return submit.run<Result>(members, last, options.name);
      }),
    );
  }

  /** Returns a handle for a batch or a `forEach` step. In a callback, the default is the callback's batch. */
  batch(id = upstreamBatch()): Batch {
    return new Batch(this, id, true);
  }

  /** Submits a job and returns its result, usually with one request. Throws like `Job.result`. */
  async call<Result = unknown>(job: JobRequest<Result>, options: WaitOptions = {}): Promise<Result> {
    const deadline = deadlineOf(options);
    options.signal?.throwIfAborted();
    if (job.runOn === 'RUN_ON_EACH' || job.runOn === 'each') {
      throw new ChronosError('INVALID_ARGUMENT', 'RUN_ON_EACH creates several jobs; use submit() and wait for each');
    }
    const finished = script.isRepeated
      ? this.#waits.wait(recall(job, 1)[0], deadline, options.signal)
      : recorded(job, 1, () => this.#submits.andWait(job, deadline, options.signal), ({ id }) => [id]);
    return this.#resultOf(await awaited(finished), job.task?.name);
  }

  /** Returns a handle for an existing job. It sends no request. */
  job<Result = unknown>(id: string): Job<Result> {
    return new Job(this, id, true);
  }

  /** @internal */
  async info(id: string): Promise<JobInfo> {
    return (await this.json<api.GetJobResponse>('GET', jobPath(id))).job;
  }

  /** @internal */
  async wait(id: string, options: JobWaitOptions = {}): Promise<JobInfo> {
    const deadline = deadlineOf(options, 'firstStep');
    return camelCase(await awaited(this.#waits.wait(id, deadline, options.signal, options.firstStep))) as JobInfo;
  }

  /** @internal */
  async result<Result = unknown>(id: string, options: JobWaitOptions = {}): Promise<Result> {
    const deadline = deadlineOf(options, 'firstStep');
    const job = await awaited(this.#waits.wait(id, deadline, options.signal, options.firstStep));
    return this.#resultOf(job, job.spec?.task?.name);
  }

  /** @internal */
  async cancel(id: string): Promise<JobInfo> {
    return (await this.json<api.CancelJobResponse>('POST', `${jobPath(id)}/cancel`, {})).job;
  }

  /**
   * Cancels the jobs together, so that none of them starts because another one is gone. Returns the sorted ids, without those of
   * jobs that have completed, failed, been replaced or do not exist.
   */
  async cancelMany(jobIds: readonly string[]): Promise<string[]> {
    if (typeof jobIds === 'string') throw new ChronosError('INVALID_ARGUMENT', 'jobIds must be an array of ids, not one string');
    const ids = [...new Set(jobIds)].sort().reverse(); // A job waits only for jobs with smaller ids.
    const cancelled = new Set<string>();
    const tolerate = (error: unknown): undefined => {
      if (hasCode(error, 'NOT_FOUND') || hasCode(error, 'FAILED_PRECONDITION')) return undefined;
      throw error;
    };
    for (let start = 0; start < ids.length; start += CANCEL_LIST_MAX) {
      const part = ids.slice(start, start + CANCEL_LIST_MAX);
      const done = await this.json<api.CancelJobListResponse>('POST', '/v1/CancelJobList', { jobIds: part });
      for (const id of [...done.pendingJobIds, ...done.runningJobIds]) cancelled.add(id);
      // This finds the jobs that were cancelled before.
      for (const id of part) if (!cancelled.has(id) && (await this.cancel(id).catch(tolerate))) cancelled.add(id);
    }
    return [...cancelled].sort();
  }

  /** @internal */
  async runNow(id: string): Promise<void> {
    await this.json('POST', `${jobPath(id)}/run-now`, { idempotencyKey: this.#submits.newKey() });
  }

  /** @internal */
  async retry<Result>(id: string, options?: ResumeOptions): Promise<Job<Result>> {
    const { results, warnings = [] } = await this.json<api.RetryJobsResponse>('POST', '/v1/RetryJobs', retryRequest([id], options));
    for (const warning of warnings) process.emitWarning(`chronos: the retry of job ${id}: ${warning}`);
    return this.#submits.handle(accepted(results.map((result) => submittedOf({ ...result, job_id: result.jobId }))[0]));
  }

  /** Returns the number of running jobs in a queue, plus the ready ones that its limits would allow to start. */
  async demand(queue: string): Promise<number> {
    const { demand } = (await this.json<{ queue: { demand?: number } }>('POST', '/v1/GetQueue', { name: queue })).queue;
    return required(demand, 'demand');
  }

  /** Iterates over the jobs that match the filter, newest first. Pages are read as they are needed. */
  async *jobs(filter: JobFilter = {}): AsyncGenerator<JobInfo, void, undefined> {
    checkTaskFilter(this.namespace, filter.task);
    if (filter.schedule) filter = { ...filter, schedule: this.namespace.resolve(filter.schedule) };
    let pageToken: string | undefined;
    do {
      const page = await this.json<api.ListJobsResponse>('GET', `/v1/jobs?${query({ ...wireForm(filter), pageToken })}`);
      yield* page.jobs;
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  /**
   * Creates a schedule, or replaces its definition if it exists. Several processes can do so at the same time. An array
   * of steps makes it a workflow. In a namespaced app, the schedule is APP.NAME in the cluster. In all calls,
   * "OTHER:NAME" names a schedule of another namespace, and ":NAME" one outside of any.
   */
  async schedule(
    name: string,
    cron: string | readonly string[],
    job: JobOptions | readonly Step[],
    options?: ScheduleOptions,
  ): Promise<api.Schedule> {
    return this.#schedules.put({ ...options, name, cron, job });
  }

  /**
   * Creates or replaces up to 100,000 schedules, and writes only those that differ. It deletes none. If a definition is invalid,
   * nothing changes. After an outage, some may be stored, and the call can be repeated.
   */
  async scheduleMany(requests: Iterable<ScheduleRequest>): Promise<ScheduleChanges> {
    return this.#schedules.putMany(requests);
  }

  /** @internal */
  get scheduleCalls(): ScheduleCalls {
    return this.#schedules;
  }

  /** Returns a schedule's definition and state, or undefined if it does not exist. */
  async getSchedule(name: string): Promise<api.Schedule | undefined> {
    return this.#schedules.get(name);
  }

  /** Iterates over the schedules that match the filter, ordered by name. A namespaced app lists only its namespace. */
  schedules(filter: ScheduleFilter = {}): AsyncGenerator<api.Schedule, void, undefined> {
    return this.#schedules.list(filter);
  }

  /** Returns the times at which a schedule starts its next runs, at most 1,000. It omits those during a pause. */
  async nextRuns(name: string, count = 10): Promise<Date[]> {
    return this.#schedules.nextRuns(name, count);
  }

  /** Skips a schedule's ticks until it is resumed, or until a time. It does not shorten a longer pause. */
  async pauseSchedule(name: string, options: PauseOptions = {}): Promise<void> {
    return this.#schedules.pause(name, options);
  }

  /** Ends a schedule's own pause, if it has one. */
  async resumeSchedule(name: string): Promise<void> {
    return this.#schedules.change('ResumeSchedule', name);
  }

  /** Deletes a schedule. It is not an error if the schedule does not exist. */
  async deleteSchedule(name: string): Promise<void> {
    return this.#schedules.delete(name);
  }

  /**
   * Starts a run of a schedule. Throws FAILED_PRECONDITION if the overlap policy skips or buffers it, with the reason
   * "skipped" or "buffered". A buffered run still starts later, so do not trigger it again. If the schedule has no
   * steps, its job has the run's id, and appears as a step with the schedule's name.
   */
  async trigger(name: string, params: Params = {}, options: TriggerOptions = {}): Promise<Run> {
    const subject = ['trigger', name, params];
    if (script.isRepeated) return this.run(recall(subject, 1)[0]);
    return this.run(await recorded(subject, 1, () => this.#schedules.trigger(name, params, options), (id) => [id]));
  }

  /** Returns a handle for an existing run of a workflow. It sends no request. */
  run(id: string): Run {
    return new Run(this, id);
  }

  /** Iterates over the open approvals in the token's scope, or only those of one workflow, oldest first. */
  async *approvals(filter: { schedule?: string | undefined } = {}): AsyncGenerator<ApprovalInfo, void, undefined> {
    checkOptions('a list of approvals', filter, ['schedule']);
    const schedule = this.namespace.resolve(filter.schedule ?? '');
    let pageToken = '';
    do {
      const page = await this.json<{ approvals: ApprovalInfo[]; nextPageToken: string }>('POST', '/v1/ListApprovals', { schedule, pageToken });
      yield* page.approvals;
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  /** @internal */
  async decide(method: 'ApproveStep' | 'RejectStep', request: ApproveOptions & { id: string; step: string }): Promise<ApprovalInfo> {
    encode(request.value, 'the value of the approval');
    if (request.value !== undefined) checkExact(request.value, 'the value of the approval', 'convert it');
    return (await this.json<{ approval: ApprovalInfo }>('POST', `/v1/${method}`, request)).approval;
  }

  /** @internal */
  async runCall(method: 'GetRun' | 'RerunWorkflow' | 'CancelRun', request: { id: string }, deadline?: number): Promise<api.Run> {
    try {
      const { run, warnings = [] } = await this.json<api.RunResponse>('POST', `/v1/${method}`, request, deadline);
      for (const warning of warnings) process.emitWarning(`chronos: the rerun of ${request.id}: ${warning}`);
      return run;
    } catch (error) {
      if (!hasCode(error, 'FAILED_PRECONDITION') || method === 'RerunWorkflow') throw error;
      const job = await this.info(request.id);
      if (!job.schedule || job.step) throw error;
      return runOfJob(method === 'CancelRun' ? await this.cancel(job.id) : job);
    }
  }

  /** @internal */
  async waitForRun(id: string, options: WaitOptions = {}): Promise<api.Run> {
    const deadline = deadlineOf(options);
    for (;;) {
      options.signal?.throwIfAborted();
      try {
        const run = await this.runCall('GetRun', { id }, this.connection.deadline(deadline));
        const last = run.steps.filter((step) => !isFinished(step)).pop();
        if (!last) return run;
        await awaited(this.#waits.wait(last.jobId, deadline, options.signal));
      } catch (error) {
        const expired = error instanceof WaitTimeout || (error instanceof Transient && performance.now() >= deadline);
        throw expired ? new WaitTimeout(id, 'run') : error;
      }
    }
  }

  /** @internal Sends a request with retries, and returns the response with names in camelCase. */
  json<Response>(method: string, path: string, request?: object, deadline?: number): Promise<Response> {
    return this.connection.json(method, path, request, deadline);
  }

  /** Closes the idle connections. The client remains usable. */
  close(): void {
    this.connection.close();
  }

  async #resultOf<Result>(job: RawJob, task = ''): Promise<Result> {
    return (await this.schemas.readResult(task, resultOf(job), `the result of job ${job.id}`)) as Result;
  }
}
