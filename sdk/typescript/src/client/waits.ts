// Waits for jobs to finish, on open connections as far as possible, and explains a wait that takes long.
import { current } from '../common/current';
import { ChronosError, JobCancelled, JobFailed, ResultUnusable, WaitTimeout } from '../common/errors';
import { camelCase, decode } from '../common/json';
import type { Job as JobInfo, JobState } from '../common/schema';
import { checkOptions } from '../common/settings';
import { backoffMs, sleep, Transient } from '../common/transport';
import { warnOnce } from '../common/warnings';
import { type Connection, LAST_RESPONSE_MS } from './connection';
import type { WaitOptions } from './job';
import { isFinished, Streams } from './streams';

/** The fields of a job that the client reads before it renames them. */
export interface RawJob {
  id: string;
  state: JobState;
  spec?: { task?: { name: string } };
  result?: unknown;
  result_error?: string;
  replaced_by?: string;
  run_id?: string;
}

/** A waiting request occupies a connection and a watch on the node. Further waits share event streams. */
const WAITING_REQUESTS_MAX = 64;
const WAIT_SLICE_MS = 5000;

export function resultOf(job: RawJob): unknown {
  if (job.result_error) throw new ResultUnusable(camelCase(job) as JobInfo);
  if (job.state === 'JOB_STATE_COMPLETED') return job.result ?? null;
  throw new (job.state === 'JOB_STATE_CANCELLED' ? JobCancelled : JobFailed)(camelCase(job) as JobInfo);
}

interface Reading {
  job: RawJob;
  /** Unless the wait is over, this is the job to follow, and the log index at which it was unfinished. */
  next?: [id: string, index: number];
}

interface Explanation {
  headline: string;
  details: string[];
  situation?: string;
}

function textOf(explanation: Explanation | undefined): string {
  return explanation ? [explanation.headline, ...explanation.details].join('. ') : '';
}

export function jobPath(id: string): string {
  // Other strings could select a different route, such as /v1/jobs/events.
  if (!/^(j|msg_|cron_)\w+$/.test(id)) throw new ChronosError('INVALID_ARGUMENT', `"${id}" is not a job id`);
  return `/v1/jobs/${id}`;
}

export function deadlineOf<Options extends WaitOptions>(options: Options, ...otherKeys: (keyof Options)[]): number {
  checkOptions('a wait', options, ['timeoutMs', 'signal', ...otherKeys]);
  return performance.now() + (options.timeoutMs ?? Infinity);
}

function waitQuery(deadline: number, maxMs: number): [query: string, ms: number] {
  const ms = Math.ceil(Math.min(deadline - performance.now(), maxMs, WAIT_SLICE_MS));
  return ms > 0 ? [`?wait=${ms}ms`, ms] : ['', 0];
}

/** If a handler is calling, its worker learns that the handler waits for another job. */
export function awaited<T>(promise: Promise<T>): Promise<T> {
  return current.getStore()?.attempt?.waitFor(promise) ?? promise;
}

/** @internal */
export class Waits {
  readonly #streams: Streams;
  /** The tasks for which a long wait has asked whether they have a worker. */
  readonly #explained = new Set<string>();
  #waitingRequests = 0;
  /** A wait has last received its job at this time. */
  #readAt = -Infinity;

  constructor(private readonly connection: Connection) {
    this.#streams = new Streams(connection);
  }

  /** Submits or reads a job, and waits briefly for its end. Returns the job, or only the id of a new one. */
  async request(method: string, path: string, body: string, deadline: number, signal?: AbortSignal) {
    this.#waitingRequests++;
    try {
      return await this.connection.transport.retry(this.connection.deadline(deadline), signal, async (tryMs, leftMs) => {
        const [wait, waitMs] = waitQuery(deadline, leftMs / 2);
        try {
          const url = path + (path.includes('?') ? wait.replace('?', '&') : wait);
          const text = await this.connection.transport.send(method, url, body, Math.min(waitMs + tryMs, leftMs), signal);
          const response = decode(text) as { job?: RawJob; job_id: string };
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
    }
  }

  /** Reads a job, or the job that replaces it, without waiting. */
  async #read(id: string, firstStep: boolean, deadline: number, signal: AbortSignal | undefined): Promise<Reading> {
    const send = async (method: string, path: string, body = ''): Promise<unknown> =>
      decode(await this.connection.send(method, path, body, this.connection.deadline(deadline), signal));
    const get = (path: string) => send('GET', path) as Promise<{ job: RawJob; index: number }>;
    let { job, index } = await get(jobPath(id));
    while (job.replaced_by) ({ job, index } = await get(`${jobPath(job.replaced_by)}?follow_replacements=true`));
    if (!firstStep && job.run_id === job.id && isFinished(job)) {
      const { run } = (await send('POST', '/v1/GetRun', JSON.stringify({ id: job.id }))) as { run: { steps: { job_id: string; state: JobState }[] } };
      const step = run.steps.findLast((each) => !isFinished(each));
      if (step) return { job, next: [step.job_id, index] };
      // Only a request that waits reports the whole run.
      ({ job } = await get(`${jobPath(job.id)}?wait=1ms`));
    }
    return isFinished(job) ? { job } : { job, next: [job.id, index] };
  }

  /** Returns the job, or the job that replaces it, when it has finished. */
  async wait(id: string, deadline: number, signal: AbortSignal | undefined, firstStep = false): Promise<RawJob> {
    const query = firstStep ? '?first_step=true' : '';
    let latest = id;
    const explainAt = performance.now() + WAIT_SLICE_MS;
    for (let reads = 1; ; reads++) {
      let job: RawJob | undefined;
      let next: Reading['next'];
      try {
        if (this.mayWait() && performance.now() < deadline) {
          const found = await this.request('GET', jobPath(latest) + query, '', deadline, signal);
          if (typeof found !== 'string') job = found;
        }
        // Without time to wait, the node neither follows replacements nor reports the whole run.
        if (!job || job.replaced_by || (job.run_id === job.id && performance.now() >= deadline)) {
          ({ job, next } = await this.#read(latest, firstStep, Math.max(deadline, this.#progressAt(deadline)), signal));
        }
        this.#readAt = performance.now();
        latest = job.id;
      } catch (error) {
        if (!(error instanceof Transient) || performance.now() < deadline) throw error;
        job = undefined;
        // The job may have finished long ago, so the wait keeps trying while other waits make progress.
        if (performance.now() < this.#progressAt(deadline) + LAST_RESPONSE_MS / 2) continue;
      }
      if (job && !next && isFinished(job)) return job;
      const [path, pending] = [jobPath(latest), job?.state === 'JOB_STATE_PENDING' ? job : undefined];
      if (performance.now() >= deadline) throw new WaitTimeout(id, 'job', textOf(pending && (await this.#why(path, deadline))));
      const task = pending?.spec?.task?.name;
      if (task && performance.now() >= explainAt && !this.#explained.has(task)) {
        this.#explained.add(task);
        const why = await this.#why(path, Math.min(deadline, performance.now()));
        if (why?.situation === 'SITUATION_NO_WORKER') warnOnce(`still waiting for task ${task}: ${textOf(why)}`);
      }
      if (!next) continue;
      const until = task && !this.#explained.has(task) ? Math.min(deadline, explainAt) : deadline;
      // A test helper has no event stream.
      if (this.connection.intercept) await sleep(Math.max(0, Math.min(backoffMs(reads + 2, 2000), until - performance.now())), signal);
      else await this.#streams.follow(...next, until, signal);
    }
  }

  /** Returns the time of the latest read of any wait, but at most the timeout of a call after `deadline`. */
  #progressAt(deadline: number): number {
    return Math.min(this.#readAt, deadline + this.connection.callTimeoutMs);
  }

  /** Returns the cluster's explanation of the job at `path`, or undefined if it is not available. */
  #why(path: string, deadline: number): Promise<Explanation | undefined> {
    return this.connection.json<Explanation>('GET', `${path}/why`, undefined, this.connection.deadline(deadline)).catch(() => undefined);
  }

  /** Returns true if one more request may wait on the node. */
  mayWait(): boolean {
    return this.#waitingRequests < WAITING_REQUESTS_MAX && !this.connection.intercept;
  }
}
