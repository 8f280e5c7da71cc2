// The client: submits, reads, awaits and cancels jobs, declares schedules, and starts workflows.
import { Batch, type BatchOptions, BatchSubmit, readMembers, upstreamBatch, withBatchKey } from './batch';
import { matchAcrossCopies } from './copies';
import { current } from './current';
import { ChronosError, hasCode, JobCancelled, JobFailed, ResultUnusable, WaitTimeout } from './errors';
import { Job, type WaitOptions } from './job';
import { camelCase, decode, encode, query } from './json';
import { around, type Middleware } from './middleware';
import { LABELS_MAX, Namespace, NAMESPACE_LABEL, type Work } from './namespace';
import { wireForm, type WithDates } from './options';
import {
  awaitsKey, checkInput, encodeSpec, isEncodable, isSteps, orderedKey, schemaName, specOf, stepOf, usesPositions,
} from './request';
import type { JobOptions, JobRequest, Step, SubmitOptions, TraceContext } from './request';
import { Run, runOfJob } from './run';
import { deleteIfExists, deletePredecessor, moveSchedule, predecessor } from './schedule-moves';
import type * as api from './schema';
import type { Job as JobInfo } from './schema';
import { checkOptions, type ConnectionOptions } from './settings';
import { inputOf, renew, snapshot } from './snapshot';
import { type Accepted, bulkKey, conflictingJob, type Submitted, Submitter } from './submitter';
import { callKey, repeatable } from './switch';
import { TaskSchemas } from './task-schemas';
import { backoffMs, resolveSettings, type Settings, Transient, Transport } from './transport';
import { checkExact, sendable, type Sending } from './values';
import { warnOnce } from './warnings';

export interface ClientOptions extends ConnectionOptions {
  /** A call fails if the cluster has not responded this long after it was made. The default is 30 seconds. */
  callTimeoutMs?: number | undefined;
  /** Returns the trace context for a submit that has none of its own. */
  trace?: (() => TraceContext | undefined) | undefined;
  /** If this is false, a large integer arrives as the nearest number instead of a bigint. */
  useBigInt?: boolean | undefined;
  /** If this is false, a Set or Map in an input becomes {} with a warning, instead of failing the submit. */
  rejectCollections?: boolean | undefined;
  /** If this is true, an input or result that JSON would change, such as a Date without a schema, is rejected. */
  strict?: boolean | undefined;
}

/** @internal */
export const CLIENT_OPTIONS = [
  'address',
  'token',
  'tokenFile',
  'tls',
  'callTimeoutMs',
  'trace',
  'useBigInt',
  'rejectCollections',
  'strict',
] as const;

/** @internal A test helper that receives a client's requests instead of the cluster. */
export interface Interceptor {
  /** If the helper runs the jobs, this has the id of the batch of each key. */
  readonly batches?: Map<string, string> | undefined;
  /** Runs a call that submits jobs, for whose end the helper then waits. */
  track<T>(operation: () => Promise<T>): Promise<T>;
  submit(requests: readonly string[]): Promise<Submitted[]>;
  /** Returns the body of the response to any other request. */
  respond(method: string, path: string, body: string): string;
}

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

/** The other fields of a schedule's definition, such as `timeZone` and `overlap`. */
export type ScheduleOptions = WithDates<
  Omit<api.Input<api.ScheduleSpec>, 'name' | 'cron' | 'job' | 'steps'>,
  'startMs' | 'endMs'
>;

/** The parameters of a run. They are sent as strings. */
type Params = Record<string, string | number | bigint | boolean>;

export type TriggerOptions = Pick<api.Input<api.TriggerScheduleRequest>, 'ignoreOverlap' | 'idempotencyKey'>;

/** The reason of a valid job that was not sent because of another job. */
const NOT_SENT = 'not-sent';

/** Some jobs of `submitMany` were rejected, or their outcome is unknown. `code` is that of the first error. */
export class BatchError<Result = unknown> extends ChronosError {
  override name = 'BatchError';

  /** `results` contains a handle or an error for each job, in the order of the call. */
  constructor(readonly results: (Job<Result> | ChronosError)[]) {
    const errors = results.filter((result) => result instanceof ChronosError);
    const first = errors.find((error) => error.reason !== NOT_SENT) ?? new ChronosError('UNKNOWN', '');
    const summary = `${errors.length} of ${results.length} submits failed`;
    super(first.code, `${summary}; the first is at index ${results.indexOf(first)}: ${first.message}`, first.reason);
  }
}
matchAcrossCopies({ BatchError });

/** The fields of a job that the client reads before it renames them. */
interface RawJob {
  id: string;
  state: api.JobState;
  spec?: { task?: { name: string } };
  result?: unknown;
  result_error?: string;
  replaced_by?: string;
}

/** A waiting request occupies a connection and a watch on the node. Further waits read their job periodically. */
const WAITING_REQUESTS_MAX = 64;
/** Each further wait lengthens the interval by this much, which bounds the total rate of reads. */
const SLEEPER_MS = 2;
const REQUESTS_MAX = 64;
const WAIT_SLICE_MS = 5000;
/** At most this many earlier jobs are read at a time to repeat their defaults. */
const REPEATS_MAX = 500;
/** When the timeout of a wait has expired, its last response has this long to arrive. */
const LAST_RESPONSE_MS = 1000;

function isFinished(job: { state: api.JobState }): boolean {
  return job.state !== 'JOB_STATE_PENDING' && job.state !== 'JOB_STATE_RUNNING';
}

function resultOf(job: RawJob): unknown {
  if (job.result_error) throw new ResultUnusable(camelCase(job) as JobInfo);
  if (job.state === 'JOB_STATE_COMPLETED') return job.result ?? null;
  throw new (job.state === 'JOB_STATE_CANCELLED' ? JobCancelled : JobFailed)(camelCase(job) as JobInfo);
}

interface Explanation {
  headline: string;
  details: string[];
  situation?: string;
}

function textOf(explanation: Explanation | undefined): string {
  return explanation ? [explanation.headline, ...explanation.details].join('. ') : '';
}

/** Emits the node's warnings about a submit, and returns its result. */
function warned({ task, unique }: JobRequest, result: Submitted): Submitted {
  if (result instanceof ChronosError || !result.warnings) return result;
  const subject = task ? `task ${task.name ?? ''}` : 'a job';
  const key = unique?.key ? ` with the unique key ${unique.key}` : '';
  for (const text of result.warnings) warnOnce(`the submit of ${subject}${key}: ${text}`, `${subject} ${text}`);
  return result;
}

function jobPath(id: string): string {
  // Other strings could select a different route, such as /v1/jobs/events.
  if (!/^(j|msg_|cron_)\w+$/.test(id)) throw new ChronosError('INVALID_ARGUMENT', `"${id}" is not a job id`);
  return `/v1/jobs/${id}`;
}

function deadlineOf(options: WaitOptions): number {
  checkOptions('a wait', options, ['timeoutMs', 'signal']);
  return performance.now() + (options.timeoutMs ?? Infinity);
}

function waitQuery(deadline: number, maxMs: number): [query: string, ms: number] {
  const ms = Math.ceil(Math.min(deadline - performance.now(), maxMs, WAIT_SLICE_MS));
  return ms > 0 ? [`?wait=${ms}ms`, ms] : ['', 0];
}

/** If a handler is calling, its worker learns that the handler waits for another job. */
function awaited<T>(promise: Promise<T>): Promise<T> {
  return current.getStore()?.attempt?.waitFor(promise) ?? promise;
}

/** A client of one cluster. It connects on first use, and its idle connections do not keep the process alive. */
export class Client {
  /** @internal */
  readonly settings: Settings;
  /** @internal Parses JSON text that can contain inputs or results. */
  readonly decode: (text: string) => unknown;
  /** @internal Returns the test helper that the caller runs in, if any. */
  findInterceptor: (() => Interceptor | undefined) | undefined;

  /** @internal */
  readonly schemas: TaskSchemas;
  /** @internal */
  namespace = new Namespace();
  /** @internal */
  readonly middleware: Middleware<JobRequest[]>[] = [];

  #openTransport: Transport | undefined;
  readonly #submitter = new Submitter((path, body, deadline) => this.#send('POST', path, body, deadline));
  readonly #retryMs: number;
  readonly #trace: ClientOptions['trace'];
  readonly #rejectsCollections: boolean;
  readonly #blocked = new Set<() => void>();
  readonly #sleepers = new Set<() => void>();
  /** The requests to whose inputs generated defaults were added. */
  readonly #completed = new WeakSet<JobRequest>();
  /** The tasks for which a long wait has asked whether they have a worker. */
  readonly #explained = new Set<string>();
  #lastPrepared: Promise<unknown> | undefined;
  #requests = 0;
  #waitingRequests = 0;

  constructor(options: ClientOptions = {}) {
    checkOptions('a client', options, CLIENT_OPTIONS);
    this.settings = resolveSettings(options);
    // With 0, a call still has time for one try.
    this.#retryMs = options.callTimeoutMs === 0 ? LAST_RESPONSE_MS : (options.callTimeoutMs ?? 30_000);
    this.#trace = options.trace;
    this.schemas = new TaskSchemas(options.strict === true);
    this.decode = options.useBigInt === false ? JSON.parse : decode;
    this.#rejectsCollections = options.rejectCollections !== false;
    if (!(this.#retryMs >= 0)) throw new RangeError('callTimeoutMs must be a number that is not negative');
  }

  /** @internal */
  get intercept(): Interceptor | undefined {
    return this.findInterceptor?.();
  }

  /** Submits a job. When the promise is fulfilled, the job is on the disks of a majority of the nodes. */
  async submit<Result = unknown>(job: JobRequest<Result>): Promise<Job<Result>> {
    return this.#submitOne(repeatable(job), this.#deadline());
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
    const key = callKey(this.schemas.prefix, idempotencyKey);
    // An iterator can reuse its objects, whereas the jobs of an array are usually encoded at once.
    const copies = !Array.isArray(jobs) || (jobs as JobRequest[]).some((job) => this.#needsPreparation(job));
    const all = Array.from(jobs, (given, i) => {
      const request = repeatable(given, Boolean(key));
      const job = copies ? snapshot(request) : request;
      return key && !job.idempotencyKey ? { ...job, idempotencyKey: bulkKey(key, i) } : job;
    });
    return this.#around(all, async (requests) => {
      const results = await this.#submitAll(requests, { partial });
      const handles = results.map((result) => (result instanceof ChronosError ? result : this.#handle<Result>(result)));
      if (handles.every((handle) => handle instanceof Job)) return handles;
      throw new BatchError(handles);
    });
  }

  /**
   * Submits up to 100,000 jobs as a batch, and a callback that runs when they have all completed. In a task, the
   * idempotency key defaults to one that all retries of the job share for `name`. A repeated call cancels and replaces
   * a batch that was left incomplete with other members, whereas it returns a complete one with a warning, as it does
   * for another callback. With the default key, it throws Final instead if the app is strict, or if the task has snoozed
   * and the members differ. If a queue is full, the call waits until the call timeout passes without progress.
   */
  async submitBatch<Result = unknown>(
    members: Iterable<JobRequest>,
    callback?: JobRequest<Result>,
    options: BatchOptions = {},
  ): Promise<Batch<Result>> {
    checkOptions('a batch', options, ['name', 'idempotencyKey']);
    const all = [...readMembers(members), ...(callback ? readMembers([callback]) : [])];
    return withBatchKey(options, this.schemas.prefix, (key, planner) =>
      this.#around(all, async (requests) => {
        const last = callback && requests.at(-1);
        if (last) await this.#prepare(last); // An invalid input must throw before any member runs.
        const send = (jobs: JobRequest[]): Promise<Submitted[]> => this.#submitAll(jobs, { isOrdered: true });
        const submit = new BatchSubmit(this, send, key, this.#retryMs, planner);
        return submit.run<Result>(last ? requests.slice(0, -1) : requests, last, options.name);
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
    return this.#resultOf(await awaited(this.#submitAndWait(repeatable(job), deadline, options.signal)), job.task?.name);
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
  async wait(id: string, options: WaitOptions = {}): Promise<JobInfo> {
    return camelCase(await awaited(this.#wait(id, deadlineOf(options), options.signal))) as JobInfo;
  }

  /** @internal */
  async result<Result = unknown>(id: string, options: WaitOptions = {}): Promise<Result> {
    const job = await awaited(this.#wait(id, deadlineOf(options), options.signal));
    return this.#resultOf(job, job.spec?.task?.name);
  }

  /** @internal */
  async cancel(id: string): Promise<JobInfo> {
    return (await this.json<api.CancelJobResponse>('POST', `${jobPath(id)}/cancel`, {})).job;
  }

  /** @internal */
  async runNow(id: string): Promise<void> {
    await this.json('POST', `${jobPath(id)}/run-now`, { idempotencyKey: this.#submitter.newKey() });
  }

  /** Returns the number of running jobs in a queue, plus the ready ones that its limits would allow to start. */
  async demand(queue: string): Promise<number> {
    const { demand } = (await this.json<{ queue: { demand?: number } }>('POST', '/v1/GetQueue', { name: queue })).queue;
    if (demand === undefined) throw new ChronosError('UNIMPLEMENTED', 'this node is too old to report the demand of a queue; upgrade it');
    return demand;
  }

  /** Iterates over the jobs that match the filter, newest first. Pages are read as they are needed. */
  async *jobs(filter: JobFilter = {}): AsyncGenerator<JobInfo, void, undefined> {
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
    const spec = await this.scheduleSpec(name, cron, job, options);
    if (await predecessor(this, this.namespace.former(name), spec)) await moveSchedule(this, name, spec);
    const deadline = this.#deadline();
    let response: api.ScheduleResponse;
    try {
      response = await this.json('POST', '/v1/schedules', { spec, idempotencyKey: this.#submitter.newKey() }, deadline);
    } catch (error) {
      if (!(error instanceof ChronosError && error.code === 'ALREADY_EXISTS')) throw error;
      response = await this.json('POST', '/v1/UpdateSchedule', { spec }, deadline);
    }
    for (const warning of response.warnings) process.emitWarning(`schedule ${name}: ${warning}`);
    return response.schedule;
  }

  /** @internal Returns the definition of a schedule. Throws if the input of one of its tasks would not arrive. */
  async scheduleSpec(...[name, cron, job, options]: Parameters<Client['schedule']>): Promise<Work> {
    const steps = isSteps(job) ? job.map(stepOf).map((step) => ({ ...step, job: snapshot(step.job) })) : undefined;
    const only = isSteps(job) ? undefined : snapshot(specOf(job));
    const { namespace } = this;
    namespace.checkTarget(name, { steps, job: only });
    const after = Array.isArray(options?.after) ? { after: options.after.map(namespace.resolve.bind(namespace)) } : undefined;
    const spec = wireForm({ ...snapshot(options ?? {}), ...after, name: namespace.resolve(name), cron: [cron].flat(), steps, job: only });
    if (namespace.app && Object.keys(spec.labels ?? {}).length < LABELS_MAX) spec.labels = { ...spec.labels, [NAMESPACE_LABEL]: namespace.app };
    for (const { task } of only ? [only] : (steps ?? []).map((step) => step.job)) {
      const [input, schema] = [task?.input, this.schemas.inputOf(task?.name)];
      // A step with `forEach` has no input of its own.
      if (input === undefined || input === null) continue;
      if (schema) await sendable(schema, input, { ...this.#sending(task?.name), omitsDefaults: true });
      else this.#checkInput(input, encode(input, 'the input'), false);
    }
    return spec;
  }

  /** Deletes a schedule. It is not an error if the schedule does not exist. */
  async deleteSchedule(name: string): Promise<void> {
    const former = this.namespace.former(name);
    if (await predecessor(this, former)) await deletePredecessor(this, former);
    await deleteIfExists(this, this.namespace.resolve(name));
  }

  /**
   * Starts a run of a schedule. Throws FAILED_PRECONDITION if the overlap policy skips or buffers it, with the reason
   * "skipped" or "buffered". A buffered run still starts later, so do not trigger it again. If the schedule has no
   * steps, its job has the run's id, and appears as a step with the schedule's name.
   */
  async trigger(name: string, params: Params = {}, options: TriggerOptions = {}): Promise<Run> {
    checkOptions('a trigger', options, ['ignoreOverlap', 'idempotencyKey']);
    [params, options] = [{ ...params }, { ...options }];
    const former = this.namespace.former(name);
    if (!this.namespace.app || !(await predecessor(this, former))) {
      try {
        return await this.#trigger(this.namespace.resolve(name), params, options);
      } catch (error) {
        if (!(error instanceof ChronosError && error.code === 'NOT_FOUND' && (await predecessor(this, former)))) throw error;
      }
    }
    process.emitWarning(`chronos: triggering schedule ${former}, which the app stored before its namespace changed`);
    return this.#trigger(former, params, options);
  }

  async #trigger(name: string, params: Params, options: TriggerOptions): Promise<Run> {
    const given = callKey(this.schemas.prefix, options.idempotencyKey);
    const idempotencyKey = given?.length ? given : this.#submitter.newKey();
    const paramOf = (value: unknown): unknown => (['number', 'bigint', 'boolean'].includes(typeof value) ? String(value) : value);
    const env = Object.fromEntries(Object.entries(params).map(([key, value]) => [key, paramOf(value)]));
    const request = { ...options, name, env, idempotencyKey };
    const { outcome } = await this.json<api.TriggerScheduleResponse>('POST', '/v1/TriggerSchedule', request);
    if (outcome.waiting) {
      const message = `the run of ${name} is buffered and starts after the open run ${outcome.jobId}; it has no id yet`;
      throw new ChronosError('FAILED_PRECONDITION', message, 'buffered');
    }
    if (!outcome.fired) {
      const remedy = 'to start it while another run is open, set ignoreOverlap';
      const message = `the run of ${name} was skipped (${outcome.reason}); ${remedy}`;
      throw new ChronosError('FAILED_PRECONDITION', message, 'skipped');
    }
    return this.run(outcome.runId || outcome.jobId);
  }

  /** Returns a handle for an existing run of a workflow. It sends no request. */
  run(id: string): Run {
    return new Run(this, id);
  }

  /** @internal */
  async runCall(method: 'GetRun' | 'RerunWorkflow' | 'CancelRun', request: { id: string }, deadline?: number): Promise<api.Run> {
    try {
      return (await this.json<api.RunResponse>('POST', `/v1/${method}`, request, deadline)).run;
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
        const run = await this.runCall('GetRun', { id }, this.#deadline(deadline));
        const last = run.steps.filter((step) => !isFinished(step)).pop();
        if (!last) return run;
        await awaited(this.#wait(last.jobId, deadline, options.signal));
      } catch (error) {
        const expired = error instanceof WaitTimeout || (error instanceof Transient && performance.now() >= deadline);
        throw expired ? new WaitTimeout(id, 'run') : error;
      }
    }
  }

  /** @internal Sends a request with retries, and returns the response with names in camelCase. */
  async json<Response>(method: string, path: string, request?: object, deadline = this.#deadline()): Promise<Response> {
    const text = await this.#send(method, path, request ? encode(request, 'the request') : '', deadline);
    return camelCase(this.decode(text)) as Response;
  }

  /** Closes the idle connections. The client remains usable. */
  close(): void {
    this.#openTransport?.close();
  }

  /** The credentials are read at the first call, so that a build can import the tasks without them. */
  get #transport(): Transport {
    return (this.#openTransport ??= new Transport(this.settings));
  }

  /** Returns the deadline of a request that starts now, and belongs to a wait that ends at `waitDeadline`. */
  #deadline(waitDeadline = Infinity): number {
    return Math.min(performance.now() + this.#retryMs, waitDeadline + LAST_RESPONSE_MS);
  }

  async #resultOf<Result>(job: RawJob, task = ''): Promise<Result> {
    return (await this.schemas.readResult(task, resultOf(job), `the result of job ${job.id}`)) as Result;
  }

  #traceFields(traceparent: string | undefined, tracestate: string | undefined): string {
    let trace: TraceContext | undefined = { traceparent, tracestate };
    if (!trace.traceparent) trace = this.#trace?.();
    if (!trace?.traceparent) trace = current.getStore()?.context;
    if (!trace?.traceparent) return '';
    return `,${JSON.stringify({ traceparent: trace.traceparent, tracestate: trace.tracestate }).slice(1, -1)}`;
  }

  #encode({ idempotencyKey, traceparent, tracestate, ...spec }: JobRequest): string {
    const json = encodeSpec(spec, idempotencyKey);
    const key = idempotencyKey?.length ? `"idempotency_key":${JSON.stringify(idempotencyKey)},` : '';
    this.#checkInput(inputOf(spec.task), json, this.schemas.inputOf(schemaName(spec.task)) !== undefined);
    return `${key}"spec":${json}${this.#traceFields(traceparent, tracestate)}`;
  }

  #checkInput(input: unknown, json: string, hasSchema: boolean): void {
    if (this.schemas.isStrict && !hasSchema) checkExact(input, 'the input');
    checkInput(input, json, this.#rejectsCollections);
  }

  #sending(task = ''): Sending {
    return { what: 'the input', task, isStrict: this.schemas.isStrict };
  }

  /** Encodes a job. If its task has a schema, the input must pass it, and gets its generated defaults. */
  #prepare(job: JobRequest, earlier?: Sending['earlier']): string | Promise<string> {
    const submit = this.#encode(job);
    const schema = this.schemas.inputOf(schemaName(job.task));
    if (!schema) return submit;
    const given = inputOf(job.task);
    const choice = this.schemas.inputDefaultsOf(job.task?.name);
    const isDelayed = (job.delayMs ?? 0) > 0 || Boolean(job.runAt ?? job.runAtMs);
    const defaults = { earlier, omitsDefaults: choice === 'worker', warnsOfDefaults: isDelayed && !choice };
    return sendable(schema, given, { ...this.#sending(job.task?.name), ...defaults }).then((input) => {
      if (input === given) return submit;
      this.#completed.add(job);
      return this.#encode({ ...job, task: { ...job.task, input } });
    });
  }

  /** Returns true if a submit may have failed only because its generated defaults are not those of its first try. */
  #mayRepeat(job: JobRequest, result: Submitted | undefined): result is ChronosError {
    return conflictingJob(result) !== undefined && this.#completed.has(job) && !usesPositions(job);
  }

  /** Submits a job again with the defaults of the job that its idempotency key has created. */
  async #repeat(job: JobRequest, conflict: ChronosError): Promise<Submitted> {
    try {
      const { spec } = await this.info(conflictingJob(conflict) ?? '');
      return await this.#submitter.one(await this.#prepare(job, { value: spec.task?.input }), this.#deadline());
    } catch (error) {
      return error instanceof Transient ? error : conflict;
    }
  }

  /** Resolves in the order of the calls, so that a slow schema does not reorder jobs that replace each other. */
  #inOrder<T>(prepared: T | Promise<T>): Promise<T> {
    const result = Promise.allSettled([this.#lastPrepared, prepared]).then(() => prepared);
    this.#lastPrepared = result;
    return result;
  }

  /** Runs a submit inside the middleware, which can change the requests. */
  #around<T>(requests: JobRequest[], operation: (requests: JobRequest[]) => Promise<T>): Promise<T> {
    const { intercept, middleware } = this;
    if (middleware.length === 0 && !intercept) return operation(requests);
    // Until this call returns, only the middleware can change an instance in an input, and such a change must be sent.
    let hasReturned = false;
    const renewAll = (acceptsChanges: boolean): void => {
      if (middleware.length > 0 && !hasReturned) for (const request of requests) renew(request, acceptsChanges);
    };
    const send = (): Promise<T> => {
      renewAll(true);
      return operation(requests);
    };
    renewAll(false);
    const run = (): Promise<T> => around(middleware, requests, send);
    const result = intercept ? intercept.track(run) : run();
    hasReturned = true;
    return result;
  }

  /** Returns true if a job is not encoded at once. */
  #needsPreparation(job: JobRequest): boolean {
    return this.middleware.length > 0 || this.schemas.inputOf(schemaName(job.task)) !== undefined;
  }

  #submitOne<Result>(job: JobRequest, deadline: number): Promise<Job<Result>> {
    return this.#around([this.#needsPreparation(job) ? snapshot(job) : job], async ([request = job]) => {
      const key = orderedKey(request);
      const prepared = key ? this.#inOrder(this.#prepare(request)) : this.#prepare(request);
      const submit = typeof prepared === 'string' ? prepared : await prepared;
      // The job must not share a request if positions would then name unrelated jobs, or if it has less time.
      const alone = usesPositions(request) || deadline < this.#deadline() - LAST_RESPONSE_MS;
      const result = await this.#submit(submit, alone, deadline, key);
      return this.#handle(warned(request, this.#mayRepeat(request, result) ? await this.#repeat(request, result) : result));
    });
  }

  async #submit(submit: string, alone: boolean, deadline: number, key?: string): Promise<Submitted> {
    const { intercept } = this;
    const diverted = intercept && (await intercept.submit([this.#submitter.request(submit)]))[0];
    if (diverted) return diverted;
    if (!alone) return this.#submitter.one(submit, deadline, key);
    const send = (): Promise<string> => this.#send('POST', '/v1/jobs', this.#submitter.request(submit), deadline);
    try {
      return JSON.parse(await (key ? this.#submitter.inTurn(send) : send())) as Accepted;
    } catch (error) {
      if (error instanceof ChronosError) return error;
      throw error;
    }
  }

  async #prepareAll(jobs: JobRequest[]): Promise<(string | ChronosError)[]> {
    const prepared: (string | ChronosError)[] = [];
    for (const job of jobs) {
      try {
        const submit = this.#prepare(job);
        prepared.push(typeof submit === 'string' ? submit : await submit);
      } catch (error) {
        prepared.push(error instanceof ChronosError ? error : new ChronosError('INVALID_ARGUMENT', String(error)));
      }
    }
    return prepared;
  }

  /** Returns a job or an error for each request. Unless `partial` is true, all requests must be JSON. */
  async #submitAll(jobs: JobRequest[], options: { isOrdered?: boolean; partial?: boolean }): Promise<Submitted[]> {
    const results = await this.#sendAll(jobs, options);
    let repeats: Promise<unknown>[] = [];
    for (let i = 0, job; (job = jobs[i]); i++) {
      const result = results[i];
      if (this.#mayRepeat(job, result)) repeats.push(this.#repeat(job, result).then((again) => (results[i] = again)));
      else if (result) warned(job, result);
      if (repeats.length === REPEATS_MAX) repeats = await Promise.all(repeats).then(() => []);
    }
    await Promise.all(repeats);
    return results;
  }

  async #sendAll(jobs: JobRequest[], { isOrdered = false, partial = true }): Promise<Submitted[]> {
    const takesTurns = jobs.some(orderedKey);
    const prepared = await (takesTurns ? this.#inOrder(this.#prepareAll(jobs)) : this.#prepareAll(jobs));
    if (!partial && jobs.some((job, i) => prepared[i] instanceof ChronosError && !isEncodable(job))) {
      const message = 'the job was not sent, because another one is not JSON; correct that job, or set partial to true';
      const unsent = new ChronosError('ABORTED', message, NOT_SENT);
      return prepared.map((each) => (typeof each === 'string' ? unsent : each));
    }
    const { intercept } = this;
    if (intercept ?? jobs.some(usesPositions)) {
      // The node rejects an empty specification, which keeps the positions of the other jobs.
      const submits = prepared.map((each) => (typeof each === 'string' ? each : '"spec":{}'));
      const deadline = this.#deadline();
      const send = (): Promise<Submitted[]> => this.#submitter.together(submits, deadline);
      const diverted = intercept?.submit(submits.map((submit) => this.#submitter.request(submit)));
      const results = await (diverted ?? (takesTurns ? this.#submitter.inTurn(send) : send()));
      return results.map((result, i) => (prepared[i] instanceof ChronosError ? prepared[i] : result));
    }
    const valid = prepared.filter((each) => typeof each === 'string');
    const keys = jobs.filter((_, i) => typeof prepared[i] === 'string').map(orderedKey);
    const results = await this.#submitter.many(valid, keys, () => this.#deadline(), isOrdered || jobs.some(awaitsKey));
    if (valid.length === prepared.length) return results;
    let next = 0;
    return prepared.flatMap((each) => (typeof each === 'string' ? results.slice(next, ++next) : each));
  }

  async #submitAndWait(job: JobRequest, deadline: number, signal: AbortSignal | undefined): Promise<RawJob> {
    // The response to a submit that waits has no warning about the unique key.
    const found =
      this.#needsPreparation(job) || job.unique?.key || !this.#mayWait()
        ? (await this.#submitOne(job, this.#deadline(deadline))).id
        : await this.#waiting('POST', '/v1/jobs', this.#submitter.request(this.#encode(job)), deadline, signal);
    if (typeof found === 'string') return this.#wait(found, deadline, signal);
    return isFinished(found) && !found.replaced_by ? found : this.#wait(found.id, deadline, signal);
  }

  #handle<Result>(result: Submitted): Job<Result> {
    if (result instanceof ChronosError) throw result;
    return new Job(this, result.job_id, result.existing ?? false, result.job_ids);
  }

  /** Sends a request with retries, and returns the body of the response. */
  async #send(method: string, path: string, body: string, deadline: number, signal?: AbortSignal): Promise<string> {
    const { intercept } = this;
    if (intercept) return intercept.respond(method, path, body);
    if (this.#requests < REQUESTS_MAX) this.#requests++;
    else await this.#queue(deadline);
    try {
      const transport = this.#transport;
      return await transport.retry(deadline, signal, (tryMs) => transport.send(method, path, body, tryMs, signal));
    } finally {
      const next = this.#blocked.values().next().value;
      if (next) next();
      else this.#requests--;
    }
  }

  /** Waits until another request has ended and passes on its place. Throws at the deadline. */
  #queue(deadline: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const admit = (): void => {
        clearTimeout(timer);
        this.#blocked.delete(admit);
        resolve();
      };
      const expire = (): void => {
        this.#blocked.delete(admit);
        reject(new Transient('DEADLINE_EXCEEDED', 'the call timed out while it waited for earlier calls'));
      };
      const timer = setTimeout(expire, Math.max(0, Math.min(deadline - performance.now(), 2 ** 31 - 1)));
      this.#blocked.add(admit);
    });
  }

  /** Submits or reads a job, and waits briefly for its end. Returns the job, or only the id of a new one. */
  async #waiting(method: string, path: string, body: string, deadline: number, signal?: AbortSignal) {
    this.#waitingRequests++;
    try {
      return await this.#transport.retry(this.#deadline(deadline), signal, async (tryMs, leftMs) => {
        const [wait, waitMs] = waitQuery(deadline, leftMs / 2);
        try {
          const text = await this.#transport.send(method, path + wait, body, Math.min(waitMs + tryMs, leftMs), signal);
          const response = this.decode(text) as { job?: RawJob; job_id: string };
          return response.job ?? response.job_id;
        } catch (error) {
          if (!(error instanceof Transient)) throw error;
          if (body && error.jobId) return error.jobId;
          if (!body && performance.now() >= deadline) return '';
          throw error;
        }
      });
    } finally {
      this.#waitingRequests--;
      this.#sleepers.values().next().value?.();
    }
  }

  /** Sleeps for at most `ms`, until a waiting request has ended. The oldest sleeper is woken first. */
  #sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', wake);
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      signal?.addEventListener('abort', wake);
      this.#sleepers.add(wake);
    });
  }

  async #wait(id: string, deadline: number, signal: AbortSignal | undefined): Promise<RawJob> {
    let path = jobPath(id);
    const explainAt = performance.now() + WAIT_SLICE_MS;
    for (let reads = 1; ; reads++) {
      if (!this.#mayWait() && !(reads === 1 && this.intercept)) {
        const intervalMs = backoffMs(reads + 1, 2000) + this.#sleepers.size * SLEEPER_MS;
        await this.#sleep(Math.max(0, Math.min(intervalMs, deadline - performance.now())), signal);
      }
      let job: RawJob | string = '';
      try {
        const read = async (url: string): Promise<RawJob> =>
          (this.decode(await this.#send('GET', url, '', this.#deadline(deadline), signal)) as { job: RawJob }).job;
        let found = await (this.#mayWait() ? this.#waiting('GET', path, '', deadline, signal) : read(path));
        // A request that waits follows replacements itself.
        while (typeof found !== 'string' && found.replaced_by) {
          found = await read(`${jobPath(found.replaced_by)}?follow_replacements=true`);
        }
        if (typeof found !== 'string') path = jobPath(found.id);
        job = found;
      } catch (error) {
        if (!(error instanceof Transient) || performance.now() < deadline) throw error;
      }
      if (typeof job !== 'string' && isFinished(job)) return job;
      const pending = typeof job !== 'string' && job.state === 'JOB_STATE_PENDING' ? job : undefined;
      if (performance.now() >= deadline) throw new WaitTimeout(id, 'job', textOf(pending && (await this.#why(path, deadline))));
      const task = pending?.spec?.task?.name;
      if (!task || performance.now() < explainAt || this.#explained.has(task)) continue;
      this.#explained.add(task);
      const why = await this.#why(path, Math.min(deadline, performance.now()));
      if (why?.situation === 'SITUATION_NO_WORKER') warnOnce(`still waiting for task ${task}: ${textOf(why)}`);
    }
  }

  /** Returns the cluster's explanation of the job at `path`, or undefined if it is not available. */
  #why(path: string, deadline: number): Promise<Explanation | undefined> {
    return this.json<Explanation>('GET', `${path}/why`, undefined, this.#deadline(deadline)).catch(() => undefined);
  }

  #mayWait(): boolean {
    return this.#waitingRequests < WAITING_REQUESTS_MAX && !this.intercept;
  }
}
