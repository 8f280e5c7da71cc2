// Submits and reads batches.
//
// A batch is submitted in four steps: create, add the members, close, and submit the callback. With a key, each step
// can be repeated. A batch's callback and the batch that replaces it have the same idempotency key, so overlapping
// calls create only one of the two. A batch is cancelled only after its replacement exists, so it never has a callback.
//
// Without a key, nothing keeps a finished batch from retention, so the callback is submitted before the batch is closed.
//
// If the times of a request or the options that its task declares have changed, the cluster reports other members. The batch of a
// handler therefore has a hash of the rest of its requests as a label. If that matches, the batch has the *same content*. The order
// matters only until the batch is closed, because the key of a member is its position.
import { createHash } from 'node:crypto';
import { AS_CHILD, type ReturnedChild } from '../common/children';
import type { Context } from '../common/context';
import { sharedByCopies } from '../common/copies';
import { currentContext } from '../common/current';
import { ChronosError, Final, hasCode } from '../common/errors';
import { addToJSON } from '../common/json';
import { wireForm } from '../common/options';
import { type JobRequest, prefixed } from '../common/request';
import type * as api from '../common/schema';
import { snapshot } from '../common/snapshot';
import { backoffMs, sleep } from '../common/transport';
import { isBatchInput, type JobReader, MemberTasks } from '../handler/producers';
import type { TaskSchemas } from '../handler/task-schemas';
import type { Interceptor } from './connection';
import { type Job, type JobCalls, type ResumeOptions, retryRequest, type WaitOptions } from './job';
import { Planner } from './planner';
import { accepted, type Accepted, bulkKey, conflictingJob, isFull, type Submitted, submittedOf } from './submitter';

export interface BatchOptions {
  /** The batch's name in lists, and in the inputs of its callback. */
  name?: string | undefined;
  /** For 24 hours, a call with the same key continues or returns the same batch. */
  idempotencyKey?: string | undefined;
}

/** The counts of a batch. The members that have not completed, failed or been cancelled are unfinished. */
export type BatchProgress = Pick<api.BatchProgress, 'total' | 'completed' | 'failed' | 'cancelled'>;

/** The members of the client that are needed to submit and read a batch. */
interface BatchCalls extends JobCalls, Omit<JobReader, 'info'> {
  /** This is set while the testing helpers capture the submits. */
  readonly intercept: Pick<Interceptor, 'batches'> | undefined;
  readonly schemas: TaskSchemas;
  job<Result>(id: string): Job<Result>;
}

const MEMBERS_MAX = 100_000;
const PAGE_SIZE = 1000;
const REPLACES_LABEL = 'replaces-batch';
const CONTENT_LABEL = 'batch-content';

/** @internal While the testing helpers run a callback, this is the id of its batch. */
export const LOCAL_ID = 'jtestbatch';
/** @internal The members of that batch, by the callback's context. */
export const localMembers = sharedByCopies('localMembers', () => new WeakMap<Context, api.Member[]>());
/** The names of the batches that each attempt has submitted without a key. */
const namesInUse = sharedByCopies('batchNames', () => new WeakMap<Context, Set<string>>());
/** The content of each batch that the testing helpers have run. */
const localContents = new WeakMap<object, Map<string, string>>();
let captured = 0;

/** @internal */
export function countsOf(members: readonly { state: api.JobState }[]): BatchProgress {
  const count = (state: string): number => members.filter((member) => member.state === `JOB_STATE_${state}`).length;
  const total = members.length;
  return { total, completed: count('COMPLETED'), failed: count('FAILED'), cancelled: count('CANCELLED') };
}

/** A reference to a batch, or to a step with `forEach`. `Result` is the type of the callback's result. */
export class Batch<Result = unknown> {
  readonly #client: BatchCalls;
  readonly #callback: Job<Result> | ChronosError | undefined;

  /** @internal */
  constructor(client: BatchCalls, id: string, existing: boolean, callback?: Job<Result> | ChronosError) {
    this.#client = client;
    this.#callback = callback;
    this.id = id;
    this.existing = existing;
  }

  readonly id: string;
  /** This is true if the batch was created by an earlier call. */
  readonly existing: boolean;

  /** The callback that `submitBatch` submitted or `reopen` retried. Throws ChronosError if `reopen` could not. */
  get callback(): Job<Result> {
    if (this.#callback instanceof ChronosError) throw this.#callback;
    if (!this.#callback) throw new Error(`no callback was submitted with this handle of batch ${this.id}`);
    return this.#callback;
  }

  /** @internal */
  [AS_CHILD](): ReturnedChild {
    return { id: this.id, callbackId: this.#callback ? this.callback.id : '' };
  }

  /** Returns the current state of the batch's own job. */
  info(): Promise<api.Job> {
    return this.#client.info(this.id);
  }

  /** Waits until the batch has finished in any state, and returns its job. */
  wait(options?: WaitOptions): Promise<api.Job> {
    return this.#client.wait(this.id, options);
  }

  /** Cancels the batch and its unfinished members. */
  cancel(): Promise<api.Job> {
    return this.#client.cancel(this.id);
  }

  /** Returns the current counts of the members. */
  async progress(): Promise<BatchProgress> {
    const local = this.#local();
    const { total, completed, failed, cancelled } = local ? countsOf(local) : await this.#batch();
    return { total, completed, failed, cancelled };
  }

  /**
   * Iterates over the members in order, or only over those in one of the states. Pages are read as they are needed. In
   * a strict app, a result is converted by the `result` schema of its task.
   */
  members(...states: api.Input<api.JobState>[]): AsyncGenerator<api.Member, void, undefined> {
    return this.#members(wireForm({ states }).states, false);
  }

  async *#members(states: readonly string[], convert: boolean): AsyncGenerator<api.Member, void, undefined> {
    const { schemas } = this.#client;
    const tasks = (convert || schemas.isStrict) && schemas.hasResults ? new MemberTasks(this.#client) : undefined;
    for await (const page of this.#pages(states)) {
      for (const member of page) yield tasks ? await this.#converted(member, tasks) : member;
    }
  }

  /** Only the test helpers name the task of a member. */
  async #converted(member: api.Member & { task?: string }, tasks: MemberTasks): Promise<api.Member> {
    if (member.state !== 'JOB_STATE_COMPLETED' || member.message) return member;
    const task = member.task ?? (await tasks.of(member.jobId));
    const what = `the result of member ${member.position} of batch ${this.id}`;
    const converted = { ...member, result: await this.#client.schemas.readResult(task, member.result, what) };
    addToJSON(converted);
    return converted;
  }

  async *#pages(states: readonly string[]): AsyncGenerator<api.Member[], void, undefined> {
    const local = this.#local();
    if (local) {
      yield local.filter((member) => states.length === 0 || states.includes(member.state));
      return;
    }
    let pageToken = '';
    do {
      const request = { jobId: this.id, states, pageSize: PAGE_SIZE, pageToken };
      const page = await this.#client.json<api.ListMembersResponse>('POST', '/v1/ListMembers', request);
      yield page.members;
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  /**
   * Waits for the batch and iterates over the results in order. Throws at a member that has none, or if the batch
   * was never closed. The results are plain JSON. In a strict app, or with `convert`, their schemas convert them.
   */
  async *results<Value = unknown>(options?: WaitOptions & { convert?: boolean | undefined }): AsyncGenerator<Value, void, undefined> {
    const { convert = false, ...waitOptions } = options ?? {};
    let job = this.#local() ? undefined : await this.info();
    // A callback does not wait, so its worker does not warn of a deadlock.
    if (job?.state === 'JOB_STATE_PENDING') job = await this.wait(waitOptions);
    if (job?.batch?.closed === false) {
      const problem = `batch ${this.id} was never closed, so its results may be incomplete`;
      const remedy = 'use members() to read those that exist';
      throw new ChronosError('FAILED_PRECONDITION', `${problem} (${job.failureMessage || job.state}); ${remedy}`);
    }
    for await (const { position, state, message, result = null } of this.#members([], convert)) {
      if (state !== 'JOB_STATE_COMPLETED' || message) {
        const problem = `member ${position} of batch ${this.id} has no result (${message || state})`;
        throw new ChronosError('FAILED_PRECONDITION', `${problem}; use members() to read the others`);
      }
      yield result as Value;
    }
  }

  /** Returns a new batch that retries the members that did not complete, and then the cancelled callback. */
  async reopen(options?: ResumeOptions): Promise<Batch<Result>> {
    const jobIds = [this.id, ...(await this.#batch()).cancelledDependents];
    const response = await this.#client.json<api.RetryJobsResponse>('POST', '/v1/RetryJobs', retryRequest(jobIds, options));
    const results = response.results.map((result) => submittedOf({ ...result, job_id: result.jobId }));
    const { job_id: id, existing = false } = accepted(results.shift());
    for (const warning of response.warnings ?? []) process.emitWarning(`chronos: the reopening of batch ${this.id}: ${warning}`);
    const [callback] = results.map((result, i) => {
      if (!(result instanceof ChronosError)) return this.#client.job<Result>(result.job_id);
      const problem = `its dependent ${jobIds[i + 1] ?? ''} was not retried`;
      const error = explained(result, `batch ${this.id} was reopened as ${id}, but ${problem}`);
      process.emitWarning(error.message);
      return error;
    });
    return new Batch(this.#client, id, existing, callback);
  }

  async #batch(): Promise<api.BatchProgress> {
    const { batch } = await this.info();
    if (!batch) throw new ChronosError('FAILED_PRECONDITION', `job ${this.id} is not a batch`);
    return batch;
  }

  #local(): api.Member[] | undefined {
    const context = this.id === LOCAL_ID ? currentContext() : undefined;
    return context && localMembers.get(context);
  }
}

/** Returns a job that was accepted, and throws the error of one that was not. */
function explained(error: ChronosError, problem: string): ChronosError {
  return new ChronosError(error.code, `${problem}: ${error.message}`, error.reason, error.status);
}

/** Throws the error, unless it means that the cluster has no such job and would not accept one. */
function ignoreRejection(error: unknown): undefined {
  if (hasCode(error, 'INVALID_ARGUMENT', 'PERMISSION_DENIED', 'NOT_FOUND', 'FAILED_PRECONDITION')) return undefined;
  throw error;
}

/** @internal Returns the id of the one batch that the running job depends on. */
export function upstreamBatch(): string {
  const context = currentContext();
  if (!context) throw new Error('outside of a task, batch() needs the id of a batch');
  const found = Object.values(context.inputs).filter(isBatchInput);
  if (found[0] && found.length === 1) return found[0].batch;
  throw new Final(`the job depends on ${found.length} batches instead of one; pass the id of a batch to batch()`);
}

/** @internal Calls `submit` with the caller's key, or else with a key that all retries of the running job share. */
export async function withBatchKey<T>(
  client: BatchCalls,
  options: BatchOptions,
  prefix: string,
  submit: (key: string, planner?: Planner) => Promise<T>,
): Promise<T> {
  const { name = '', idempotencyKey: key = '' } = options;
  if (typeof key !== 'string') {
    throw new ChronosError('INVALID_ARGUMENT', 'idempotencyKey must be a string; convert it with String()');
  }
  const context = currentContext();
  if (key || !context) return submit(prefixed(prefix, key));
  const names = namesInUse.get(context) ?? new Set();
  // Numbering the calls would confuse two batches if a retry omits the first one.
  if (names.has(name)) throw new Final('a task that submits several batches must give each one its own name or key');
  namesInUse.set(context, names.add(name));
  try {
    const planner = new Planner(client, context);
    return await submit(`job ${context.jobId === context.originId ? context.jobId : await planner.firstJob()} ${name}`, planner);
  } catch (error) {
    names.delete(name);
    throw error;
  }
}

/** The delays before submits to a full queue. They end when the client's timeout has passed. */
class Backoff {
  private readonly deadline: number;
  private failures = 0;

  constructor(timeoutMs: number) {
    this.deadline = performance.now() + timeoutMs;
  }

  /** Sleeps and returns true if the submit should be repeated. Throws if the calling handler must stop. */
  async wait(error: ChronosError): Promise<boolean> {
    const leftMs = this.deadline - performance.now();
    if (!isFull(error) || leftMs <= 0) return false;
    await sleep(Math.min(backoffMs(++this.failures + 1, 1000), leftMs));
    currentContext()?.throwIfStopped();
    return true;
  }
}

/** @internal Returns snapshots of the members. It stops reading as soon as there are too many. */
export function readMembers(members: Iterable<JobRequest>): JobRequest[] {
  const all: JobRequest[] = [];
  for (const member of members) {
    if (all.push(snapshot(member)) <= MEMBERS_MAX) continue;
    throw new ChronosError('INVALID_ARGUMENT', 'a batch has at most 100,000 members, but there are more; use several batches');
  }
  return all;
}

function check(members: JobRequest[], callback: JobRequest | undefined): void {
  let problem = '';
  if (callback?.idempotencyKey ?? members.some((member) => member.idempotencyKey)) {
    problem = 'a member or callback cannot have its own idempotencyKey; pass one to submitBatch';
  } else if (callback?.unique?.key) {
    const remedy = 'remove the option unique, and use limitKey if callbacks must not overlap';
    problem = `a callback cannot have a unique key, because another job could hold it; ${remedy}`;
  }
  if (problem) throw new ChronosError('INVALID_ARGUMENT', problem);
}

/** A job that an idempotency key has created. If `differs` is true, an earlier request was not the same. */
type Claimed = Accepted & { differs?: boolean };

function after(id: string, callback: JobRequest): JobRequest {
  return { ...callback, after: [id, ...(callback.after ?? [])] };
}

function withoutOrder(content = ''): string {
  return content.replace(/-.*/, '');
}

/** A batch, its id before any reopening, and how an earlier call differs from this one. */
type Outcome<Result> = [Batch<Result>, string, ('other members' | 'another callback' | undefined)?];

/** @internal One submit of a batch. `send` submits jobs in order, without middleware, until a queue is full. */
export class BatchSubmit {
  constructor(
    private readonly client: BatchCalls,
    private readonly send: (jobs: JobRequest[]) => Promise<Submitted[]>,
    private key: string,
    private readonly timeoutMs: number,
    /** The hash of the content, or "". */
    private readonly content: string,
    /** The running job, if the key is derived from it. */
    private readonly planner?: Planner,
  ) {}

  async run<Result>(members: JobRequest[], callback: JobRequest | undefined, name = ''): Promise<Batch<Result>> {
    check(members, callback);
    const { planner } = this;
    for (;;) {
      const [batch, id, difference] = await this.submit<Result>(members, callback, name);
      if (!difference) return batch;
      if (!planner) {
        const message = `the idempotency key was used for batch ${batch.id} with ${difference}; for new work, pass another idempotencyKey`;
        throw new ChronosError('ALREADY_EXISTS', message, '', 409, '', batch.id);
      }
      if (!(await planner.hasReported(id))) throw planner.conflict(id, difference);
      this.key += ` ${id}`;
    }
  }

  private async submit<Result>(members: JobRequest[], callback: JobRequest | undefined, name: string): Promise<Outcome<Result>> {
    const handle = (id: string, existing: boolean, callbackId?: string): Batch<Result> =>
      new Batch(this.client, id, existing, callbackId ? this.client.job<Result>(callbackId) : undefined);
    const { intercept } = this.client;
    if (intercept) {
      const { batches } = intercept;
      const earlier = batches?.byKey.get(this.key);
      const inBatch = earlier ?? `${LOCAL_ID}${++captured}`;
      batches?.names.set(inBatch, name);
      if (!earlier) batches?.parents.set(inBatch, currentContext()?.jobId ?? '');
      if (!batches) (await this.send(members.map((member) => ({ ...member, inBatch })))).forEach(accepted);
      else if (!earlier) await this.fill(inBatch, members, 0);
      if (this.key) batches?.byKey.set(this.key, inBatch);
      const successor = callback && (await this.addCallback(inBatch, callback, inBatch));
      const contents = localContents.get(batches ?? intercept) ?? new Map<string, string>();
      if (!earlier) localContents.set(batches ?? intercept, contents.set(inBatch, this.content));
      const isSame = !earlier || this.hasContent(contents.get(inBatch));
      const difference = isSame ? undefined : await this.difference(inBatch, members, callback, successor);
      return [handle(inBatch, earlier !== undefined, successor?.job_id), inBatch, difference];
    }
    // The callback's queue is preferred, because the members can differ in a repeated call.
    const labels = this.content ? { [CONTENT_LABEL]: this.content } : undefined;
    const spec = { batch: {}, name, queue: (callback ?? members[0])?.queue, labels };
    let batch = await this.claim(spec, '');
    if (!this.key) return [handle(batch.job_id, false, await this.submitOnce(batch.job_id, members, callback)), batch.job_id];
    for (;;) {
      const [id, isResumed] = [batch.job_id, batch.existing === true];
      let isSame = this.content !== '' && !batch.differs;
      const state = await this.complete(id, members, isResumed, isSame);
      if (state === 'closed' && this.content) isSame ||= this.hasContent((await this.client.info(id)).spec.labels[CONTENT_LABEL]);
      const isComplete = state !== 'different';
      const newestId = isResumed ? await this.newest(id) : id;
      let successor: Claimed | undefined;
      if (!isComplete) successor = await this.claim({ ...spec, labels: { ...labels, [REPLACES_LABEL]: id } }, id);
      else if (callback) successor = await this.addCallback(newestId, callback, id);
      else if (isResumed) successor = await this.replacement(id);
      const isNew = !successor || (isComplete && !successor.existing);
      if (!successor || isNew || !(await this.client.info(successor.job_id)).batch) {
        const difference = isSame ? undefined : await this.difference(id, state === 'filled' ? undefined : members, callback, successor);
        return [handle(newestId, isResumed, successor && (isNew ? successor.job_id : await this.newest(successor.job_id))), id, difference];
      }
      await this.client.cancel(newestId).catch((error: unknown) => {
        if (!hasCode(error, 'FAILED_PRECONDITION')) throw error;
      });
      batch = successor;
    }
  }

  /** Completes a batch that has no key, and returns the id of its callback. */
  private async submitOnce(id: string, members: JobRequest[], callback: JobRequest | undefined): Promise<string | undefined> {
    await this.fill(id, members, 0);
    const successor = callback && (await this.addCallback(id, callback, id).catch(async (error: unknown) => {
      await this.close(id, members.length).catch(() => undefined); // The first error is the one to report.
      throw error;
    }));
    await this.close(id, members.length);
    return successor?.job_id;
  }

  /** Fills and closes the batch, unless it is closed. If it is `different`, it must be replaced. */
  private async complete(id: string, members: JobRequest[], isResumed: boolean, isSame: boolean): Promise<'filled' | 'closed' | 'different'> {
    let known = 0;
    if (isResumed) {
      const { batch, state, cancelRequested } = await this.client.info(id);
      if (batch?.closed) return 'closed';
      known = batch?.total ?? 0;
      if (batch?.expired === true || cancelRequested || state !== 'JOB_STATE_PENDING') return 'different';
    }
    if (known > members.length || !(await this.fill(id, members, known, isSame))) return 'different';
    await this.close(id, members.length);
    return 'filled';
  }

  private async close(id: string, total: number): Promise<void> {
    const { job } = await this.client.json<{ job: api.Job }>('POST', '/v1/CloseBatch', { jobId: id });
    if (job.batch?.total !== total) throw new ChronosError('ABORTED', `another call added members to batch ${id} before this call closed it`);
  }

  /** Adds the members to a batch that has `known` of them. Returns false if it has others, or in another order. */
  private async fill(inBatch: string, members: JobRequest[], known: number, isSame = false): Promise<boolean> {
    let [previous, position, size, delays] = ['', 0, PAGE_SIZE, new Backoff(this.timeoutMs)];
    for (let start = 0; start < members.length; start = position) {
      const offset = start % PAGE_SIZE;
      // The known members are compared first, so that nothing is added to a batch of other members.
      const end = Math.min(start + size, start - offset + PAGE_SIZE, start < known ? known : Infinity);
      // The keys of one page differ only in the number at their end, so the hash is computed once.
      const prefix = this.key && bulkKey(`${inBatch} ${this.key}`, start - offset).slice(0, -1);
      const page = members.slice(start, end);
      const jobs = page.map((job, i) => ({ ...job, inBatch, idempotencyKey: prefix && `${prefix}${offset + i}` }));
      let error: ChronosError | undefined;
      for (const outcome of await this.send(jobs)) {
        const earlier = isSame && conflictingJob(outcome);
        const result = earlier ? { job_id: earlier } : outcome;
        if (result instanceof ChronosError) {
          error = result;
          break;
        }
        // Ids increase in the order of acceptance.
        if (result.job_id.length === previous.length && result.job_id <= previous) return false;
        if (result.job_id.length < previous.length) return false;
        previous = result.job_id;
        position++;
      }
      if (position > start) delays = new Backoff(this.timeoutMs);
      // Rejected members also pass through the log, so a full queue gets small requests.
      size = error ? Math.max(2 * (position - start), 16) : Math.min(2 * size, PAGE_SIZE);
      if (!error || (await delays.wait(error))) continue;
      const isClosed = error.code === 'FAILED_PRECONDITION' && (await this.client.info(inBatch)).batch?.closed;
      if (this.key && (error.code === 'ALREADY_EXISTS' || isClosed)) return false;
      throw explained(error, `member ${position} was not added, so batch ${inBatch} was not closed`);
    }
    return true;
  }

  /** Returns true if a batch with this label has the same content in any order. */
  private hasContent(label: string | undefined): boolean {
    return this.content !== '' && withoutOrder(label) === withoutOrder(this.content);
  }

  /** Compares a closed batch with this call. `members` is undefined if this call has added them. */
  private async difference(id: string, members?: JobRequest[], callback?: JobRequest, successor?: Claimed): Promise<Outcome<never>[2]> {
    if (members && !(await this.hasMembers(id, members))) return 'other members';
    return callback && successor?.differs && !(await this.isCallback(id, successor.job_id, callback)) ? 'another callback' : undefined;
  }

  private async hasMembers(id: string, members: JobRequest[]): Promise<boolean> {
    const { batch } = await this.client.info(id);
    return batch?.total === members.length && (await this.fill(id, members, members.length).catch(ignoreRejection)) === true;
  }

  /** Returns true if the job is this callback, although its batch was reopened since. */
  private async isCallback(id: string, jobId: string, callback: JobRequest): Promise<boolean> {
    const [first = id] = (await this.client.info(jobId)).spec.after;
    const claimed = await this.claim(after(first, callback), id).catch(ignoreRejection);
    return claimed !== undefined && !claimed.differs;
  }

  private async addCallback(id: string, callback: JobRequest, purpose: string): Promise<Claimed> {
    try {
      return await this.claim(after(id, callback), purpose);
    } catch (error) {
      if (!(error instanceof ChronosError)) throw error;
      throw explained(error, `the members of batch ${id} run, but the submit of its callback failed`);
    }
  }

  /** Returns the batch that replaces a closed one. It is for a call that has no callback to test the key with. */
  private async replacement(id: string): Promise<Claimed | undefined> {
    let oldest: Claimed | undefined;
    for await (const job of this.client.jobs({ labels: { [REPLACES_LABEL]: id } })) {
      oldest = { job_id: job.id, existing: true, differs: true };
    }
    return oldest;
  }

  /** Returns the id of the job's last manual retry, or else its own id. */
  private async newest(id: string): Promise<string> {
    for (let retry; (retry = (await this.client.info(id)).retriedAs); ) id = retry;
    return id;
  }

  /** Submits a job with a key derived from `purpose`. If the key has created a job, returns it even if it differs. */
  private async claim(job: JobRequest, purpose: string): Promise<Claimed> {
    const hash = createHash('sha256').update(JSON.stringify([this.key, purpose]));
    const idempotencyKey = this.key && `fan-out-${hash.digest('hex').slice(0, 32)}`;
    for (const delays = new Backoff(this.timeoutMs); ; ) {
      const [result] = await this.send([{ ...job, idempotencyKey }]);
      const id = conflictingJob(result);
      if (id) return { job_id: id, existing: true, differs: true };
      if (!(result instanceof ChronosError && (await delays.wait(result)))) return accepted(result);
    }
  }
}
