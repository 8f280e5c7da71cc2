// The description of a job: its types, its checks, and its conversion to the form of the API.
import { ChronosError } from './errors';
import { encode, lostCollection, lostNumber } from './json';
import type * as api from './schema';

/** A W3C trace context. */
export interface TraceContext {
  traceparent?: string | undefined;
  tracestate?: string | undefined;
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

/** One job of a workflow. It starts when the steps named in `after` have finished as `when` requires. */
export type Step = Omit<api.Input<api.Step>, 'name' | 'job'> & { name: string; job: JobOptions };

const INPUT_BYTES_MAX = 256 * 1024;
const WARNINGS_MAX = 100;

/** The lost values that have been reported. */
const warned = new Set<string>();

function warnOnce(problem: string): void {
  if (warned.has(problem) || warned.size >= WARNINGS_MAX) return;
  warned.add(problem);
  process.emitWarning(`chronos: an input has ${problem}`);
}

/** Converts job options to a JobSpec. Throws for NaN and Infinity, which JSON would turn into an unset field. */
export function specOf(job: JobOptions): JobOptions {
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

/** Returns the JSON text of a job's specification. Throws if JSON cannot represent the job or its key. */
export function encodeSpec(spec: JobOptions, idempotencyKey: unknown): string {
  const input = spec.task?.input;
  // JSON.stringify would omit these values silently.
  if (typeof input === 'function' || typeof input === 'symbol') encode(input, 'the input');
  if (typeof (idempotencyKey ?? '') !== 'string') {
    throw new ChronosError('INVALID_ARGUMENT', 'idempotencyKey must be a string; convert it with String()');
  }
  return encode(specOf(spec), 'the job');
}

export function isEncodable(job: JobRequest): boolean {
  try {
    encodeSpec(job, job.idempotencyKey);
    return true;
  } catch {
    return false;
  }
}

export function stepOf(step: Step): Step {
  if (!(step.job as unknown)) throw new ChronosError('INVALID_ARGUMENT', 'each step must have a name and a job');
  return { ...step, job: specOf(step.job) };
}

export function isSteps(job: JobOptions | readonly Step[]): job is readonly Step[] {
  return Array.isArray(job);
}

/** Returns true if the job names an upstream job by its position in a bulk submit. */
export function usesPositions(job: JobOptions): boolean {
  return Array.isArray(job.after) && job.after.some((id) => typeof id === 'string' && id.startsWith('#'));
}

/** Returns the job's unique key if the job replaces others. */
export function replacedKey(job: JobOptions | undefined): string | undefined {
  return job?.unique?.onConflict === 'UNIQUE_CONFLICT_REPLACE' ? job.unique.key : undefined;
}

/** Throws if the JSON text of a job has lost a part of its input, or is too large to be worth sending. */
export function checkInput(input: unknown, json: string, rejectsCollections: boolean): void {
  const lost = lostCollection(input, json);
  if (lost && rejectsCollections) {
    const remedy = 'pass an array, or set rejectCollections to false to send {}';
    throw new ChronosError('INVALID_ARGUMENT', `the input has a ${lost}, which JSON lacks; ${remedy}`);
  }
  if (lost) warnOnce(`a ${lost}, which becomes {}; pass an array instead`);
  // Release 0.4.0 documents the conversion to null, so this is not an error.
  const invalid = warned.size < WARNINGS_MAX ? lostNumber(input, json) : undefined;
  if (invalid) warnOnce(`${invalid}, which becomes null; pass null instead`);
  const bytes = json.length > 2 * INPUT_BYTES_MAX ? Buffer.byteLength(encode(input, 'the input')) : 0;
  if (bytes <= INPUT_BYTES_MAX) return;
  const remedy = 'store it elsewhere and pass a reference';
  throw new ChronosError('INVALID_ARGUMENT', `the input has ${bytes} bytes, and the limit is 256 KiB; ${remedy}`);
}

/** Returns a request that middleware can change without affecting the task's options or the caller's object. */
export function copyOf(job: JobRequest): JobRequest {
  const isPlain = (value: unknown): value is object => (value as object | null | undefined)?.constructor === Object;
  return Object.fromEntries(Object.entries(job).map(([name, value]) => [name, isPlain(value) ? { ...value } : value]));
}
