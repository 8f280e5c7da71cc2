// The client: submits, reads, awaits and cancels jobs, declares schedules, and starts workflows.
import { matchAcrossCopies } from './copies';
import { ChronosError, JobCancelled, JobFailed, ResultUnusable, WaitTimeout } from './errors';
import { camelCase, encode, query } from './json';
import { Run } from './run';
import type * as api from './schema';
import type { Job as JobInfo } from './schema';
import { checkOptions, type ConnectionOptions } from './settings';
import { type Accepted, batchKey, type Submitted, Submitter } from './submitter';
import { currentTrace } from './trace';
import { backoffMs, resolveSettings, type Settings, Transient, Transport } from './transport';

/** A W3C trace context. */
export interface TraceContext {
  traceparent?: string | undefined;
  tracestate?: string | undefined;
}

export interface ClientOptions extends ConnectionOptions {
  /** A request is repeated for this long while the cluster is unavailable. The default is 30 seconds. */
  callTimeoutMs?: number | undefined;
  /** Returns the trace context for a submit that has none of its own. */
  trace?: (() => TraceContext | undefined) | undefined;
}

/** The fields of a job's specification. `retry` can also be the number of retries, where 0 means none. */
export type JobOptions = Omit<api.Input<api.JobSpec>, 'retry'> & { retry?: number | api.Input<api.Retry> | undefined };

/** The options of one submit. */
export type SubmitOptions = JobOptions &
  TraceContext & {
    /** For 24 hours, a submit with the same key returns the same job. By default, each submit has a new key. */
    idempotencyKey?: string | undefined;
  };

declare const resultType: unique symbol;

/** A job to submit. It needs one payload, such as `task`, `command`, `shell` or `http`. */
export type JobRequest<Result = unknown> = SubmitOptions & { readonly [resultType]?: Result };

export interface WaitOptions {
  /** If the job has not finished after this long, the call throws WaitTimeout. By default there is no limit. */
  timeoutMs?: number | undefined;
  /** Ends the wait, but does not cancel the job. */
  signal?: AbortSignal | undefined;
}

/** The filters of a job list. */
export type JobFilter = Omit<api.Input<api.ListJobsRequest>, 'pageToken'>;

/** The other fields of a schedule's definition, such as `timeZone` and `overlap`. */
export type ScheduleOptions = Omit<api.Input<api.ScheduleSpec>, 'name' | 'cron' | 'job' | 'steps'>;

/** One job of a workflow. It starts when the steps named in `after` have finished as `when` requires. */
export type Step = Omit<api.Input<api.Step>, 'name' | 'job'> & { name: string; job: JobOptions };

export type TriggerOptions = Pick<api.Input<api.TriggerScheduleRequest>, 'ignoreOverlap' | 'idempotencyKey'>;

/** Some jobs of `submitMany` were rejected, or their outcome is unknown. `code` is that of the first error. */
export class BatchError<Result = unknown> extends ChronosError {
  override name = 'BatchError';

  /** `results` contains a handle or an error for each job, in the order of the call. */
  constructor(readonly results: (Job<Result> | ChronosError)[]) {
    const errors = results.filter((result) => result instanceof ChronosError);
    const first = errors[0] ?? new ChronosError('UNKNOWN', '');
    const summary = `${errors.length} of ${results.length} submits failed`;
    super(first.code, `${summary}; the first is at index ${results.indexOf(first)}: ${first.message}`, first.reason);
  }
}
matchAcrossCopies({ BatchError });

/** A reference to a job in the cluster. */
export class Job<Result = unknown> {
  readonly #client: Client;

  /** @internal */
  constructor(client: Client, id: string, existing: boolean, ids?: readonly string[]) {
    this.#client = client;
    this.id = id;
    this.existing = existing;
    this.ids = ids?.length ? ids : undefined;
  }

  readonly id: string;
  /** This is true if an idempotency key or a unique key matched an existing job, also in an automatic retry. */
  readonly existing: boolean;
  /** If RUN_ON_EACH created several jobs, these are all their ids. */
  readonly ids: readonly string[] | undefined;

  /** Returns the job's current state. */
  info(): Promise<JobInfo> {
    return this.#client.info(this.id);
  }

  /** Waits until the job has completed, failed or been cancelled, and returns it. */
  wait(options?: WaitOptions): Promise<JobInfo> {
    return this.#client.wait(this.id, options);
  }

  /** Waits for the job and returns its result. Throws JobFailed, JobCancelled, ResultUnusable or WaitTimeout. */
  result(options?: WaitOptions): Promise<Result> {
    return this.#client.result(this.id, options);
  }

  /** Requests cancellation. Throws FAILED_PRECONDITION if the job has already completed or failed. */
  cancel(): Promise<JobInfo> {
    return this.#client.cancel(this.id);
  }
}

/** The fields of a job that the client reads before it renames them. */
interface RawJob {
  id: string;
  state: api.JobState;
  result?: unknown;
  result_error?: string;
}

/** A waiting request occupies a connection and a watch on the node. Further waits read their job periodically. */
const WAITING_REQUESTS_MAX = 64;
/** Each further wait lengthens the interval by this much, which bounds the total rate of reads. */
const SLEEPER_MS = 2;
const REQUESTS_MAX = 64;
const WAIT_SLICE_MS = 5000;

function isFinished(job: { state: api.JobState }): boolean {
  return job.state !== 'JOB_STATE_PENDING' && job.state !== 'JOB_STATE_RUNNING';
}

function resultOf(job: RawJob): unknown {
  if (job.result_error) throw new ResultUnusable(camelCase(job) as JobInfo);
  if (job.state === 'JOB_STATE_COMPLETED') return job.result ?? null;
  throw new (job.state === 'JOB_STATE_CANCELLED' ? JobCancelled : JobFailed)(camelCase(job) as JobInfo);
}

function jobPath(id: string): string {
  // Other strings could select a different route, such as /v1/jobs/events.
  if (!/^j\w+$/.test(id)) throw new ChronosError('INVALID_ARGUMENT', `"${id}" is not a job id`);
  return `/v1/jobs/${id}`;
}

function deadlineOf(options: WaitOptions): number {
  checkOptions('a wait', options, ['timeoutMs', 'signal']);
  return performance.now() + (options.timeoutMs ?? Infinity);
}

function waitQuery(deadline: number): [query: string, ms: number] {
  const ms = Math.ceil(Math.min(deadline - performance.now(), WAIT_SLICE_MS));
  return ms > 0 ? [`?wait=${ms}ms`, ms] : ['', 0];
}

/** Converts job options to a JobSpec. Throws for NaN and Infinity, which JSON would turn into an unset field. */
function specOf(job: JobOptions): JobOptions {
  for (const fields of [job, job.retry ?? {}]) {
    for (const [name, value] of Object.entries(fields)) {
      if (typeof value === 'number' && !Number.isFinite(value)) {
        throw new ChronosError('INVALID_ARGUMENT', `${name} must be a finite number, but it is ${value}`);
      }
    }
  }
  // In the API, 0 retries select the default, so the policy must be omitted.
  const retry = typeof job.retry === 'number' ? { times: job.retry } : job.retry;
  return retry ? { ...job, retry: retry.times === 0 ? undefined : retry } : job;
}

function stepOf(step: Step): Step {
  if (!(step.job as unknown)) throw new ChronosError('INVALID_ARGUMENT', 'each step must have a name and a job');
  return { ...step, job: specOf(step.job) };
}

function isSteps(job: JobOptions | readonly Step[]): job is readonly Step[] {
  return Array.isArray(job);
}

/** Returns true if the job names an upstream job by its position in the batch. */
function usesPositions(job: JobOptions): boolean {
  return Array.isArray(job.after) && job.after.some((id) => typeof id === 'string' && id.startsWith('#'));
}

/** A client of one cluster. It connects on first use, and its idle connections do not keep the process alive. */
export class Client {
  /** @internal */
  readonly settings: Settings;
  /** @internal If set, this function receives the submits instead of the cluster, and returns the job's id. */
  intercept: ((submit: string) => string) | undefined;

  readonly #transport: Transport;
  readonly #submitter = new Submitter((path, body) => this.#send('POST', path, body));
  readonly #retryMs: number;
  readonly #trace: ClientOptions['trace'];
  readonly #blocked: (() => void)[] = [];
  readonly #sleepers = new Set<() => void>();
  #requests = 0;
  #waitingRequests = 0;

  constructor(options: ClientOptions = {}) {
    checkOptions('a client', options, ['address', 'token', 'tls', 'callTimeoutMs', 'trace']);
    this.settings = resolveSettings(options);
    this.#transport = new Transport(this.settings);
    this.#retryMs = options.callTimeoutMs ?? 30_000;
    this.#trace = options.trace;
    if (!(this.#retryMs >= 0)) throw new RangeError('callTimeoutMs must be a number that is not negative');
  }

  /** Submits a job. When the promise is fulfilled, the job is on the disks of a majority of the nodes. */
  async submit<Result = unknown>(job: JobRequest<Result>): Promise<Job<Result>> {
    return this.#handle(await this.#submit(this.#encode(job), usesPositions(job)));
  }

  /**
   * Submits any number of jobs, and returns their handles in the same order. If some are rejected, the others are still
   * submitted, and the call throws BatchError. For 24 hours, a call with the same `idempotencyKey` and the same jobs
   * returns the same handles.
   */
  async submitMany<Result = unknown>(
    jobs: Iterable<JobRequest<Result>>,
    { idempotencyKey: key }: Pick<SubmitOptions, 'idempotencyKey'> = {},
  ): Promise<Job<Result>[]> {
    const all = Array.from(jobs, (job, i) =>
      key && !job.idempotencyKey ? { ...job, idempotencyKey: batchKey(key, i) } : job,
    );
    const submits = all.map((job) => this.#encode(job));
    let results: Submitted[];
    if (this.intercept) results = await Promise.all(submits.map((submit) => this.#submit(submit, false)));
    else if (all.some(usesPositions)) results = await this.#submitter.batch(submits, false);
    else results = await this.#submitter.many(submits);
    if (results.some((result) => result instanceof ChronosError)) {
      throw new BatchError(results.map((result) => (result instanceof ChronosError ? result : this.#handle(result))));
    }
    return results.map((result) => this.#handle(result));
  }

  /** Submits a job and returns its result, usually with one request. Throws like `Job.result`. */
  async call<Result = unknown>(job: JobRequest<Result>, options: WaitOptions = {}): Promise<Result> {
    const { signal } = options;
    const deadline = deadlineOf(options);
    const submit = this.#encode(job);
    let found: RawJob | string;
    signal?.throwIfAborted();
    if (job.runOn === 'RUN_ON_EACH') {
      throw new ChronosError('INVALID_ARGUMENT', 'RUN_ON_EACH creates several jobs; use submit() and wait for each');
    }
    if (!this.#mayWait()) {
      found = this.#handle(await this.#submit(submit, usesPositions(job))).id;
    } else {
      found = await this.#waiting('POST', '/v1/jobs', this.#submitter.request(submit), deadline, signal);
    }
    if (typeof found === 'string' || !isFinished(found)) {
      found = await this.#wait(typeof found === 'string' ? found : found.id, deadline, signal);
    }
    return resultOf(found) as Result;
  }

  /** Returns a handle for an existing job. It sends no request. */
  job<Result = unknown>(id: string): Job<Result> {
    return new Job(this, id, true);
  }

  /** @internal */
  async info(id: string): Promise<JobInfo> {
    return (await this.#json<api.GetJobResponse>('GET', jobPath(id))).job;
  }

  /** @internal */
  async wait(id: string, options: WaitOptions = {}): Promise<JobInfo> {
    return camelCase(await this.#wait(id, deadlineOf(options), options.signal)) as JobInfo;
  }

  /** @internal */
  async result<Result = unknown>(id: string, options: WaitOptions = {}): Promise<Result> {
    return resultOf(await this.#wait(id, deadlineOf(options), options.signal)) as Result;
  }

  /** @internal */
  async cancel(id: string): Promise<JobInfo> {
    return (await this.#json<api.CancelJobResponse>('POST', `${jobPath(id)}/cancel`, {})).job;
  }

  /** Iterates over the jobs that match the filter, newest first. Pages are read as they are needed. */
  async *jobs(filter: JobFilter = {}): AsyncGenerator<JobInfo, void, undefined> {
    let pageToken: string | undefined;
    do {
      const page = await this.#json<api.ListJobsResponse>('GET', `/v1/jobs?${query({ ...filter, pageToken })}`);
      yield* page.jobs;
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  /**
   * Creates a schedule, or replaces its definition if it exists. Several processes can do so at the same time. An array
   * of steps makes it a workflow.
   */
  async schedule(
    name: string,
    cron: string | readonly string[],
    job: JobOptions | readonly Step[],
    options?: ScheduleOptions,
  ): Promise<api.Schedule> {
    const work = isSteps(job) ? { steps: job.map(stepOf) } : { job: specOf(job) };
    const spec = { ...options, name, cron: [cron].flat(), ...work };
    let response: api.ScheduleResponse;
    try {
      response = await this.#json('POST', '/v1/schedules', { spec, idempotencyKey: this.#submitter.newKey() });
    } catch (error) {
      if (!(error instanceof ChronosError && error.code === 'ALREADY_EXISTS')) throw error;
      response = await this.#json('POST', '/v1/UpdateSchedule', { spec });
    }
    for (const warning of response.warnings) process.emitWarning(`schedule ${name}: ${warning}`);
    return response.schedule;
  }

  /** Deletes a schedule. It is not an error if the schedule does not exist. */
  async deleteSchedule(name: string): Promise<void> {
    try {
      await this.#json('POST', '/v1/DeleteSchedule', { name });
    } catch (error) {
      if (!(error instanceof ChronosError && error.code === 'NOT_FOUND')) throw error;
    }
  }

  /** Starts a run of a workflow. Throws FAILED_PRECONDITION if the overlap policy skips or buffers it. */
  async trigger(name: string, params: Record<string, string> = {}, options: TriggerOptions = {}): Promise<Run> {
    checkOptions('a trigger', options, ['ignoreOverlap', 'idempotencyKey']);
    const idempotencyKey = options.idempotencyKey?.length ? options.idempotencyKey : this.#submitter.newKey();
    const request = { ...options, name, env: params, idempotencyKey };
    const { outcome } = await this.#json<api.TriggerScheduleResponse>('POST', '/v1/TriggerSchedule', request);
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
  async runCall(method: 'GetRun' | 'RerunWorkflow' | 'CancelRun', request: { id: string }): Promise<api.Run> {
    return (await this.#json<api.RunResponse>('POST', `/v1/${method}`, request)).run;
  }

  /** @internal */
  async waitForRun(id: string, options: WaitOptions = {}): Promise<api.Run> {
    const deadline = deadlineOf(options);
    for (;;) {
      options.signal?.throwIfAborted();
      const run = await this.runCall('GetRun', { id });
      const last = run.steps.filter((step) => !isFinished(step)).pop();
      if (!last) return run;
      await this.#wait(last.jobId, deadline, options.signal).catch((error: unknown) => {
        throw error instanceof WaitTimeout ? new WaitTimeout(id, 'run') : error;
      });
    }
  }

  /** Closes the idle connections. The client remains usable. */
  close(): void {
    this.#transport.close();
  }

  #traceFields(traceparent: string | undefined, tracestate: string | undefined): string {
    let trace: TraceContext | undefined = { traceparent, tracestate };
    if (!trace.traceparent) trace = this.#trace?.();
    if (!trace?.traceparent) trace = currentTrace.getStore();
    if (!trace?.traceparent) return '';
    return `,${JSON.stringify({ traceparent: trace.traceparent, tracestate: trace.tracestate }).slice(1, -1)}`;
  }

  #encode({ idempotencyKey, traceparent, tracestate, ...spec }: JobRequest): string {
    const input = spec.task?.input;
    // JSON.stringify would omit these values silently.
    if (typeof input === 'function' || typeof input === 'symbol') encode(input, 'the input');
    if (typeof (idempotencyKey ?? '') !== 'string') {
      throw new ChronosError('INVALID_ARGUMENT', 'idempotencyKey must be a string; convert it with String()');
    }
    const key = idempotencyKey?.length ? `"idempotency_key":${JSON.stringify(idempotencyKey)},` : '';
    return `${key}"spec":${encode(specOf(spec), 'the job')}${this.#traceFields(traceparent, tracestate)}`;
  }

  /** Sends one submit. If `alone` is true, it must not share a request, where positions would name unrelated jobs. */
  async #submit(submit: string, alone: boolean): Promise<Submitted> {
    if (this.intercept) return { job_id: this.intercept(this.#submitter.request(submit)), existing: false };
    if (!alone) return this.#submitter.one(submit);
    return JSON.parse(await this.#send('POST', '/v1/jobs', this.#submitter.request(submit))) as Accepted;
  }

  #handle<Result>(result: Submitted): Job<Result> {
    if (result instanceof ChronosError) throw result;
    return new Job(this, result.job_id, result.existing ?? false, result.job_ids);
  }

  /** Sends a request with retries, and returns the body of the response. */
  async #send(method: string, path: string, body: string, signal?: AbortSignal): Promise<string> {
    if (this.intercept) throw new ChronosError('UNIMPLEMENTED', `${method} ${path} is not possible during capture()`);
    if (this.#requests < REQUESTS_MAX) this.#requests++;
    else await new Promise<void>((resolve) => this.#blocked.push(resolve));
    try {
      const transport = this.#transport;
      return await transport.retry(this.#retryMs, signal, (tryMs) => transport.send(method, path, body, tryMs, signal));
    } finally {
      const next = this.#blocked.shift();
      if (next) next();
      else this.#requests--;
    }
  }

  async #json<Response>(method: string, path: string, request?: object): Promise<Response> {
    const text = await this.#send(method, path, request ? encode(request, 'the request') : '');
    return camelCase(JSON.parse(text)) as Response;
  }

  /** Submits or reads a job, and waits briefly for its end. Returns the job, or only the id of a new one. */
  async #waiting(method: string, path: string, body: string, deadline: number, signal?: AbortSignal) {
    this.#waitingRequests++;
    try {
      return await this.#transport.retry(this.#retryMs, signal, async (tryMs): Promise<RawJob | string> => {
        const [wait, waitMs] = waitQuery(deadline);
        try {
          const text = await this.#transport.send(method, path + wait, body, waitMs + tryMs, signal);
          const response = JSON.parse(text) as { job?: RawJob; job_id: string };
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
    const path = jobPath(id);
    for (let reads = 1; ; reads++) {
      if (!this.#mayWait()) {
        const intervalMs = backoffMs(reads + 1, 2000) + this.#sleepers.size * SLEEPER_MS;
        await this.#sleep(Math.max(0, Math.min(intervalMs, deadline - performance.now())), signal);
      }
      const job = this.#mayWait()
        ? await this.#waiting('GET', path, '', deadline, signal)
        : (JSON.parse(await this.#send('GET', path, '', signal)) as { job: RawJob }).job;
      if (typeof job !== 'string' && isFinished(job)) return job;
      if (!(performance.now() < deadline)) throw new WaitTimeout(id);
    }
  }

  #mayWait(): boolean {
    return this.#waitingRequests < WAITING_REQUESTS_MAX && !this.intercept;
  }
}
