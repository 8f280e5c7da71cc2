// Runs a client's submits: applies the middleware, keeps the order of jobs with keys, and chooses their requests.
import { matchAcrossCopies } from '../common/copies';
import { currentContext } from '../common/current';
import { ChronosError } from '../common/errors';
import { around, type Middleware } from '../common/middleware';
import { awaitsKey, isEncodable, type JobRequest, orderedKey, usesPositions } from '../common/request';
import type { GetJobResponse } from '../common/schema';
import { renew, snapshot } from '../common/snapshot';
import { Transient } from '../common/transport';
import { withSdkNames } from '../common/validate';
import { warnOnce } from '../common/warnings';
import { type Connection, LAST_RESPONSE_MS } from './connection';
import type { Encoder } from './encoder';
import { Job, type JobCalls } from './job';
import { parentFields } from './parents';
import { isFinished } from './streams';
import { type Accepted, conflictingJob, type Submitted, Submitter } from './submitter';
import { jobPath, type RawJob, type Waits } from './waits';

/** At most this many earlier jobs are read at a time to repeat their defaults. */
const REPEATS_MAX = 500;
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

/** Emits the node's warnings about a submit, and returns its result. */
function warned({ task, unique }: JobRequest, result: Submitted): Submitted {
  if (result instanceof ChronosError || !result.warnings) return result;
  const subject = task ? `task ${task.name ?? ''}` : 'a job';
  const key = unique?.key ? ` with the unique key ${unique.key}` : '';
  for (const text of result.warnings) warnOnce(`the submit of ${subject}${key}: ${text}`, `${subject} ${text}`);
  return result;
}

/** @internal */
export class Submits {
  readonly middleware: Middleware<JobRequest[]>[] = [];
  readonly #submitter = new Submitter((path, body, deadline) => this.connection.send('POST', path, body, deadline));
  #lastPrepared: Promise<unknown> | undefined;

  constructor(
    private readonly calls: JobCalls,
    private readonly connection: Connection,
    private readonly encoder: Encoder,
    private readonly waits: Waits,
  ) {}

  /** Returns an idempotency key that makes one call safe to repeat. */
  newKey(): string {
    return this.#submitter.newKey();
  }

  /** Returns true if a submit may have failed only because its generated defaults are not those of its first try. */
  #mayRepeat(job: JobRequest, result: Submitted | undefined): result is ChronosError {
    return conflictingJob(result) !== undefined && this.encoder.completed.has(job) && !usesPositions(job);
  }

  /** Submits a job again with the defaults of the job that its idempotency key has created. */
  async #repeat(job: JobRequest, conflict: ChronosError): Promise<Submitted> {
    try {
      const { job: earlier } = await this.connection.json<GetJobResponse>('GET', jobPath(conflict.existingJobId));
      const submit = await this.encoder.prepare(job, { value: earlier.spec.task?.input });
      return await this.#submit(submit, false, this.connection.deadline());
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
  around<T>(requests: JobRequest[], operation: (requests: JobRequest[]) => Promise<T>): Promise<T> {
    const [{ intercept }, { middleware }] = [this.connection, this];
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
  needsPreparation(job: JobRequest): boolean {
    return this.middleware.length > 0 || this.encoder.hasSchema(job);
  }

  /** Submits one job inside the middleware. */
  one<Result>(job: JobRequest, deadline: number): Promise<Job<Result>> {
    return this.around([this.needsPreparation(job) ? snapshot(job) : job], async ([request = job]) => {
      const [key, parent] = [orderedKey(request), parentFields(this.connection, [request])?.[0] ?? ''];
      const prepared = key ? this.#inOrder(this.encoder.prepare(request)) : this.encoder.prepare(request);
      const submit = (typeof prepared === 'string' ? prepared : await prepared) + parent;
      // The job must not share a request if positions would then name unrelated jobs, or if it has less time.
      const alone = usesPositions(request) || deadline < this.connection.deadline() - LAST_RESPONSE_MS;
      const result = await this.#submit(submit, alone, deadline, key);
      return this.handle(warned(request, this.#mayRepeat(request, result) ? await this.#repeat(request, result) : result));
    });
  }

  async #submit(submit: string, alone: boolean, deadline: number, key?: string): Promise<Submitted> {
    const { intercept } = this.connection;
    const diverted = intercept && (await intercept.submit([this.#submitter.request(submit)]))[0];
    if (diverted) return diverted;
    if (!alone) return this.#submitter.one(submit, deadline, key);
    const send = (): Promise<string> => this.connection.send('POST', '/v1/jobs', this.#submitter.request(submit), deadline);
    try {
      return JSON.parse(await (key ? this.#submitter.inTurn(send) : send())) as Accepted;
    } catch (error) {
      if (error instanceof ChronosError) return withSdkNames(error, `{${submit}}`);
      throw error;
    }
  }

  async #prepareAll(jobs: JobRequest[], parents: string[] | undefined): Promise<(string | ChronosError)[]> {
    const prepared: (string | ChronosError)[] = [];
    for (const job of jobs) {
      try {
        const submit = this.encoder.prepare(job);
        prepared.push((typeof submit === 'string' ? submit : await submit) + (parents?.[prepared.length] ?? ''));
      } catch (error) {
        prepared.push(error instanceof ChronosError ? error : new ChronosError('INVALID_ARGUMENT', String(error)));
      }
    }
    return prepared;
  }

  /** Returns a job or an error for each request. Unless `partial` is true, all requests must be JSON. */
  async all(jobs: JobRequest[], options: { isOrdered?: boolean; partial?: boolean }): Promise<Submitted[]> {
    const results = await this.#sendAll(jobs, parentFields(this.connection, jobs), options);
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

  async #sendAll(jobs: JobRequest[], parents: string[] | undefined, { isOrdered = false, partial = true }): Promise<Submitted[]> {
    const takesTurns = jobs.some(orderedKey);
    const prepared = await (takesTurns ? this.#inOrder(this.#prepareAll(jobs, parents)) : this.#prepareAll(jobs, parents));
    if (!partial && jobs.some((job, i) => prepared[i] instanceof ChronosError && !isEncodable(job))) {
      const message = 'the job was not sent, because another one is not JSON; correct that job, or set partial to true';
      const unsent = new ChronosError('ABORTED', message, NOT_SENT);
      return prepared.map((each) => (typeof each === 'string' ? unsent : each));
    }
    const { intercept } = this.connection;
    if (intercept ?? jobs.some(usesPositions)) {
      // The node rejects an empty specification, which keeps the positions of the other jobs.
      const submits = prepared.map((each) => (typeof each === 'string' ? each : '"spec":{}'));
      const deadline = this.connection.deadline();
      const send = (): Promise<Submitted[]> => this.#submitter.together(submits, deadline);
      const diverted = intercept?.submit(submits.map((submit) => this.#submitter.request(submit)));
      const results = await (diverted ?? (takesTurns ? this.#submitter.inTurn(send) : send()));
      return results.map((result, i) => (prepared[i] instanceof ChronosError ? prepared[i] : result));
    }
    const valid = prepared.filter((each) => typeof each === 'string');
    const keys = jobs.filter((_, i) => typeof prepared[i] === 'string').map(orderedKey);
    const results = await this.#submitter.many(valid, keys, () => this.connection.deadline(), isOrdered || jobs.some(awaitsKey));
    if (valid.length === prepared.length) return results;
    let next = 0;
    return prepared.flatMap((each) => (typeof each === 'string' ? results.slice(next, ++next) : each));
  }

  /** Submits a job and waits until it has finished, with one request if possible. */
  async andWait(job: JobRequest, deadline: number, signal: AbortSignal | undefined): Promise<RawJob> {
    // The response to a submit that waits has no warnings, such as those of a replacement. A child needs its number.
    const found =
      this.needsPreparation(job) || job.unique?.key || !this.waits.mayWait() || currentContext()
        ? (await this.one(job, this.connection.deadline(deadline))).id
        : await this.#waiting(this.#submitter.request(this.encoder.encode(job)), deadline, signal);
    if (typeof found === 'string') return this.waits.wait(found, deadline, signal);
    return isFinished(found) && !found.replaced_by ? found : this.waits.wait(found.id, deadline, signal);
  }

  #waiting(request: string, deadline: number, signal: AbortSignal | undefined): Promise<RawJob | string> {
    return this.waits.request('POST', '/v1/jobs', request, deadline, signal).catch((error: unknown) => {
      throw error instanceof ChronosError ? withSdkNames(error, request) : error;
    });
  }

  /** Returns the handle for a job that was accepted, and throws the error of one that was not. */
  handle<Result>(result: Submitted): Job<Result> {
    if (result instanceof ChronosError) throw result;
    return new Job(this.calls, result.job_id, result.existing ?? false, result.job_ids);
  }
}
