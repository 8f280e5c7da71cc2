// Submits and reads batches.
//
// A batch is submitted in four steps: create, add the members, close, and submit the callback. With a key, each step
// can be repeated. The callback comes last, so a batch that is abandoned before its close never has one.
import { createHash } from 'node:crypto';
import type { Client, Job, JobRequest, WaitOptions } from './client';
import type { Context } from './context';
import { sharedByCopies } from './copies';
import { currentContext } from './current';
import { ChronosError, Final } from './errors';
import type * as api from './schema';
import { batchKey, type Submitted, submittedOf } from './submitter';

export interface BatchOptions {
  /** The batch's name in lists, and in the inputs of its callback. */
  name?: string | undefined;
  /** For 24 hours, a call with the same key continues or returns the same batch. */
  idempotencyKey?: string | undefined;
}

/** The counts of a batch. The members that have not completed, failed or been cancelled are unfinished. */
export type BatchProgress = Pick<api.BatchProgress, (typeof COUNTS)[number]>;

const COUNTS = ['total', 'completed', 'failed', 'cancelled'] as const;
const MEMBERS_MAX = 100_000;
const PAGE_SIZE = 1000;

/** @internal While the testing helpers run a callback, this is the id of its batch. */
export const LOCAL_ID = 'jtestbatch';
/** @internal The members of that batch, by the callback's context. */
export const localMembers = sharedByCopies('localMembers', () => new WeakMap<Context, api.Member[]>());
/** The names of the batches that each attempt has submitted without a key. */
const namesInUse = sharedByCopies('batchNames', () => new WeakMap<Context, Set<string>>());
let captured = 0;

/** @internal */
export function countsOf(members: readonly api.Member[]): BatchProgress {
  const count = (state: string): number => members.filter((member) => member.state === `JOB_STATE_${state}`).length;
  const total = members.length;
  return { total, completed: count('COMPLETED'), failed: count('FAILED'), cancelled: count('CANCELLED') };
}

/** A reference to a batch, or to a step with `forEach`. `Result` is the type of the callback's result. */
export class Batch<Result = unknown> {
  readonly #client: Client;
  readonly #callback: Job<Result> | undefined;

  /** @internal */
  constructor(client: Client, id: string, existing: boolean, callback?: Job<Result>) {
    this.#client = client;
    this.#callback = callback;
    this.id = id;
    this.existing = existing;
  }

  readonly id: string;
  /** This is true if the batch was created by an earlier call. */
  readonly existing: boolean;

  /** The callback that `submitBatch` submitted or `reopen` retried. */
  get callback(): Job<Result> {
    if (!this.#callback) throw new Error(`no callback was submitted with this handle of batch ${this.id}`);
    return this.#callback;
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

  /** Iterates over the members in order, or only over those in one of the states. Pages are read as they are needed. */
  async *members(...states: api.JobState[]): AsyncGenerator<api.Member, void, undefined> {
    const local = this.#local();
    if (local) {
      yield* local.filter((member) => states.length === 0 || states.includes(member.state));
      return;
    }
    let pageToken = '';
    do {
      const request = { jobId: this.id, states, pageSize: PAGE_SIZE, pageToken };
      const page = await this.#client.json<api.ListMembersResponse>('POST', '/v1/ListMembers', request);
      yield* page.members;
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  /** Waits for the batch and iterates over the JSON results in order. Throws at a member that has none. */
  async *results<Value = unknown>(options?: WaitOptions): AsyncGenerator<Value, void, undefined> {
    // A callback does not wait, so its worker does not warn of a deadlock.
    if (!this.#local() && (await this.info()).state === 'JOB_STATE_PENDING') await this.wait(options);
    for await (const { position, state, message, result = null } of this.members()) {
      if (state !== 'JOB_STATE_COMPLETED' || message) {
        const problem = `member ${position} of batch ${this.id} has no result (${message || state})`;
        throw new ChronosError('FAILED_PRECONDITION', `${problem}; use members() to read the others`);
      }
      yield result as Value;
    }
  }

  /** Returns a new batch that retries the members that did not complete, and then the cancelled callback. */
  async reopen(): Promise<Batch<Result>> {
    const jobIds = [this.id, ...(await this.#batch()).cancelledDependents];
    const { results } = await this.#client.json<api.RetryJobsResponse>('POST', '/v1/RetryJobs', { jobIds });
    const [id = '', callback] = results.map((result) => accepted(submittedOf({ ...result, job_id: result.jobId })));
    const existing = results[0]?.existing ?? false;
    return new Batch(this.#client, id, existing, callback ? this.#client.job<Result>(callback) : undefined);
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

/** Returns the id of a job that was accepted, and throws the error of one that was not. */
function accepted(result: Submitted): string {
  if (result instanceof ChronosError) throw result;
  return result.job_id;
}

/** @internal Returns the id of the one batch that the running job depends on. */
export function upstreamBatch(): string {
  const context = currentContext();
  if (!context) throw new Error('outside of a task, batch() needs the id of a batch');
  const keys = ['batch', ...COUNTS].sort().join();
  const found = Object.values(context.inputs).filter((value) => Object.keys(value ?? {}).sort().join() === keys);
  if (found.length === 1) return (found[0] as { batch: string }).batch;
  throw new Final(`the job depends on ${found.length} batches instead of one; pass the id of a batch to batch()`);
}

/** @internal Calls `submit` with the caller's key, or else with a key that all attempts of the running job share. */
export async function withBatchKey<T>(options: BatchOptions, submit: (key: string) => Promise<T>): Promise<T> {
  const { name = '', idempotencyKey: key = '' } = options;
  if (typeof key !== 'string') {
    throw new ChronosError('INVALID_ARGUMENT', 'idempotencyKey must be a string; convert it with String()');
  }
  const context = currentContext();
  if (key || !context) return submit(key);
  const names = namesInUse.get(context) ?? new Set();
  // Numbering the calls would confuse two batches if a retry omits the first one.
  if (names.has(name)) throw new Final('a task that submits several batches must give each one its own name or key');
  namesInUse.set(context, names.add(name));
  try {
    return await submit(`job ${context.jobId} ${name}`);
  } catch (error) {
    names.delete(name);
    throw error;
  }
}

/** @internal One submit of a batch. `send` submits jobs in order, without middleware. */
export class BatchSubmit {
  constructor(
    private readonly client: Client,
    private readonly send: (jobs: JobRequest[]) => Promise<Submitted[]>,
    private readonly key: string,
  ) {}

  async run<Result>(members: JobRequest[], callback: JobRequest | undefined, name = ''): Promise<Batch<Result>> {
    if (members.length > MEMBERS_MAX) {
      const problem = `a batch has at most 100,000 members, but there are ${members.length}`;
      throw new ChronosError('INVALID_ARGUMENT', `${problem}; use several batches`);
    }
    if (callback?.idempotencyKey ?? members.some((member) => member.idempotencyKey)) {
      const problem = 'a member or callback cannot have its own idempotencyKey';
      throw new ChronosError('INVALID_ARGUMENT', `${problem}; pass one to submitBatch`);
    }
    // The callback's queue is preferred, because the members can differ in a repeated call.
    const [id, existing] = await this.complete({ batch: {}, name, queue: (callback ?? members[0])?.queue }, members);
    if (!callback) return new Batch(this.client, id, existing);
    const [callbackId] = await this.sendOne({ ...callback, after: [id, ...(callback.after ?? [])] }, id);
    return new Batch(this.client, id, existing, this.client.job<Result>(callbackId));
  }

  /** Returns the id of a closed batch, and true if an earlier call created it. */
  private async complete(spec: JobRequest, members: JobRequest[]): Promise<[string, boolean]> {
    if (this.client.intercept) {
      const inBatch = `${LOCAL_ID}${++captured}`;
      (await this.send(members.map((member) => ({ ...member, inBatch })))).forEach(accepted);
      return [inBatch, false];
    }
    for (let generation = 0; ; generation++) {
      const [id, existing] = await this.sendOne(spec, generation);
      const isResumed = existing && this.key !== '';
      if (isResumed) {
        const { batch, state, cancelRequested } = await this.client.info(id);
        if (batch?.closed) return [id, true];
        if (batch?.expired === true || cancelRequested || state !== 'JOB_STATE_PENDING') continue;
      }
      if (await this.fill(id, members, isResumed)) {
        await this.client.json('POST', '/v1/CloseBatch', { jobId: id });
        return [id, isResumed];
      }
      await this.client.cancel(id);
    }
  }

  /** Adds the members. Returns false if the batch then has other members, or has them in another order. */
  private async fill(inBatch: string, members: JobRequest[], isResumed: boolean): Promise<boolean> {
    let previous = '';
    for (let start = 0; start < members.length; start += PAGE_SIZE) {
      // The keys of one page differ only in the number at their end, so the hash is computed once.
      const prefix = this.key && batchKey(`${inBatch} ${this.key}`, start).slice(0, -1);
      const page = members.slice(start, start + PAGE_SIZE);
      const jobs = page.map((job, i) => ({ ...job, inBatch, idempotencyKey: prefix && `${prefix}${i}` }));
      for (const [i, result] of (await this.send(jobs)).entries()) {
        if (result instanceof ChronosError) {
          if (isResumed && result.code === 'ALREADY_EXISTS') return false;
          const problem = `member ${start + i} was not added, so batch ${inBatch} remains open`;
          throw new ChronosError(result.code, `${problem}: ${result.message}`, result.reason, result.status);
        }
        // Ids increase in the order of acceptance.
        if (result.job_id.length === previous.length && result.job_id <= previous) return false;
        if (result.job_id.length < previous.length) return false;
        previous = result.job_id;
      }
    }
    return !isResumed || (await this.client.info(inBatch)).batch?.total === members.length;
  }

  /** Submits a job with a key that is derived from `purpose`. Returns its id, and true if it existed. */
  private async sendOne(job: JobRequest, purpose: number | string): Promise<[string, boolean]> {
    const hash = createHash('sha256').update(JSON.stringify([this.key, purpose]));
    const idempotencyKey = this.key && `fan-out-${hash.digest('hex').slice(0, 32)}`;
    const [result = new ChronosError('UNKNOWN', 'no result')] = await this.send([{ ...job, idempotencyKey }]);
    if (result instanceof ChronosError) throw result;
    return [result.job_id, result.existing ?? false];
  }
}
