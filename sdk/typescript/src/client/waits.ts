// Waits for jobs to finish, on open connections as far as possible, and explains a wait that takes long.
import { current } from '../common/current';
import { ChronosError, JobCancelled, JobFailed, ResultUnusable, WaitTimeout } from '../common/errors';
import { camelCase, decode } from '../common/json';
import type { Job as JobInfo, JobState } from '../common/schema';
import { checkOptions } from '../common/settings';
import { backoffMs, Transient } from '../common/transport';
import { warnOnce } from '../common/warnings';
import type { Connection } from './connection';
import type { WaitOptions } from './job';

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

/** A waiting request occupies a connection and a watch on the node. Further waits read their job periodically. */
const WAITING_REQUESTS_MAX = 64;
/** Each further wait lengthens the interval by this much, which bounds the total rate of reads. */
const SLEEPER_MS = 2;
const WAIT_SLICE_MS = 5000;

export function isFinished(job: { state: JobState }): boolean {
  return job.state !== 'JOB_STATE_PENDING' && job.state !== 'JOB_STATE_RUNNING';
}

export function resultOf(job: RawJob): unknown {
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
  readonly #sleepers = new Set<() => void>();
  /** The tasks for which a long wait has asked whether they have a worker. */
  readonly #explained = new Set<string>();
  #waitingRequests = 0;

  constructor(private readonly connection: Connection) {}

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

  /** Returns the job, or the job that replaces it, when it has finished. */
  async wait(id: string, deadline: number, signal: AbortSignal | undefined, firstStep = false): Promise<RawJob> {
    const query = firstStep ? '?first_step=true' : '';
    let path = jobPath(id);
    const explainAt = performance.now() + WAIT_SLICE_MS;
    for (let reads = 1; ; reads++) {
      if (!this.mayWait() && !(reads === 1 && this.connection.intercept)) {
        const intervalMs = backoffMs(reads + 1, 2000) + this.#sleepers.size * SLEEPER_MS;
        await this.#sleep(Math.max(0, Math.min(intervalMs, deadline - performance.now())), signal);
      }
      let job: RawJob | string = '';
      try {
        const read = async (url: string): Promise<RawJob> =>
          (decode(await this.connection.send('GET', url, '', this.connection.deadline(deadline), signal)) as { job: RawJob }).job;
        let found = await (this.mayWait() ? this.request('GET', path + query, '', deadline, signal) : read(path));
        // Only a request that waits reports the whole run.
        if (!firstStep && typeof found !== 'string' && found.run_id === id && found.id === id && isFinished(found)) {
          found = await read(`${path}?wait=1ms`);
        }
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
    return this.connection.json<Explanation>('GET', `${path}/why`, undefined, this.connection.deadline(deadline)).catch(() => undefined);
  }

  /** Returns true if one more request may wait on the node. */
  mayWait(): boolean {
    return this.#waitingRequests < WAITING_REQUESTS_MAX && !this.connection.intercept;
  }
}
