// The description of a job: its types, its checks, and its conversion to the form of the API.
import { ChronosError } from './errors';
import { camelName, encode, lostCollection, lostNumber } from './json';
import { wireForm } from './options';
import { MESSAGES } from './rules';
import type * as api from './schema';
import { DEFAULTS } from './schema';
import { inputOf } from './snapshot';

/** A W3C trace context. */
export interface TraceContext {
  traceparent?: string | undefined;
  tracestate?: string | undefined;
}

/** A retry policy. */
export type RetryOptions = Omit<api.Input<api.Retry>, 'times'> & {
  /** The number of retries after the first failure, at most 1,000. The default is 2, and 0 means none. */
  times?: number | undefined;
  /** Each delay is the previous one multiplied by this number. The default is 2. It replaces `factorMilli`. */
  factor?: number | undefined;
  /**
   * Each delay is shortened at random by up to this share, from 0.001 to 1. By default, delays vary by up to 10%. It
   * replaces `jitterMilli`.
   */
  jitter?: number | undefined;
};

/** The fields of a job's specification. Times can be fractions, and a negative `delayMs` means no delay. */
export type JobOptions = Omit<api.Input<api.JobSpec>, 'retry'> & {
  /** The retry policy, or the number of retries, where 0 means none. */
  retry?: number | RetryOptions | undefined;
  /** The job does not start before this time. It replaces `runAtMs`. */
  runAt?: Date | undefined;
};

/** The options of one submit. */
export type SubmitOptions = JobOptions &
  TraceContext & {
    /** For 24 hours, a submit with the same key returns the same job. By default, each submit has a new key. */
    idempotencyKey?: string | undefined;
  };

declare const resultType: unique symbol;

/** A job to submit. It needs one payload, such as `task`, `command`, `shell` or `http`. */
export type JobRequest<Result = unknown> = SubmitOptions & { readonly [resultType]?: Result };

/**
 * One job of a workflow. It starts when the steps named in `after` have finished as `when` requires. A job with `approval`
 * waits for `Run.approve` or `Run.reject`. In an app, its queue defaults to the app's queue.
 */
export type Step = Omit<api.Input<api.Step>, 'name' | 'job'> & { name: string; job: JobOptions };

const INPUT_BYTES_MAX = 256 * 1024;
/** With the preference `null-retry=none`, this means 0 retries. A node of release 0.9.0 would take the number 0 for the default. */
const NO_RETRY = null as unknown as RetryOptions;

function invalid(message: string): ChronosError {
  return new ChronosError('INVALID_ARGUMENT', message);
}

/** Returns the number of retries that the options allow. */
export function retriesOf({ retry }: JobOptions): number {
  return typeof retry === 'number' ? retry : retry ? (retry.times ?? DEFAULTS.Retry.times) : 0;
}

function policyOf({ factor, jitter, ...policy }: RetryOptions): RetryOptions {
  if (policy.times === 0) return NO_RETRY;
  // In the API, a delay of 0 selects the default.
  if ((policy.delayMs ?? 0) < 0) policy.delayMs = 1;
  if (jitter !== undefined) {
    if (policy.jitterMilli !== undefined) throw invalid('retry has both jitter and jitterMilli; remove one');
    if (!(jitter >= 0.001 && jitter <= 1)) throw invalid(`retry.jitter must be 0.001 to 1, or unset for the default of 10%, but it is ${jitter}`);
    policy.jitterMilli = Math.round(jitter * 1000);
  }
  if (factor === undefined) return policy;
  if (policy.factorMilli !== undefined) throw invalid('retry has both factor and factorMilli; remove one');
  if (!(factor >= 1)) throw invalid(`retry.factor must be at least 1, but it is ${factor}`);
  return { ...policy, factorMilli: Math.round(factor * 1000) };
}

/** Converts job options to a JobSpec. */
export function specOf(job: JobOptions): JobOptions {
  const input = inputOf(job.task);
  if (input !== job.task?.input) job = { ...job, task: { ...job.task, input } };
  if (job.runAt !== undefined) {
    if (job.runAtMs !== undefined) throw invalid('the job has both runAt and runAtMs; remove one');
    job = { ...job, runAt: undefined, runAtMs: job.runAt as unknown as number }; // wireForm converts the date.
  }
  // JSON would omit these functions silently.
  if ('retryOn' in job || 'onFailure' in job) throw invalid('retryOn and onFailure are options of app.task(), not of a job');
  job = wireForm(job);
  // A debounce needs a delay.
  if ((job.delayMs ?? 0) < 0) job = { ...job, delayMs: job.maxDelayMs ? 1 : 0 };
  // In the API, 0 would select the task's grace. A specification that was read from a node means just that.
  if (job.killGraceMs === 0 && job.inheritsOptions === undefined) job = { ...job, killGraceMs: 1 };
  const { retry } = job;
  if (typeof retry === 'number') return { ...job, retry: retry === 0 ? NO_RETRY : { times: retry } };
  return retry && typeof retry === 'object' ? { ...job, retry: policyOf(retry) } : job;
}

/** The options that a worker declares for a task. A job takes those that its submit leaves unset. */
export type DeclaredOptions = Pick<JobOptions, 'runTimeoutMs' | 'killGraceMs' | 'maxAttempts' | 'lostAfterMs'> & { retry?: RetryOptions };

/** Returns the options of a task that its worker declares, in the form of the API. */
export function declaredOptions(task: JobOptions): DeclaredOptions {
  const { runTimeoutMs, killGraceMs, maxAttempts, lostAfterMs, retry } = specOf(task);
  const options = { runTimeoutMs, killGraceMs, maxAttempts, lostAfterMs, retry };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value));
}

/** Returns the JSON text of a job's specification. Throws if JSON cannot represent the job or its key. */
export function encodeSpec(spec: JobOptions, idempotencyKey: unknown): string {
  const input = spec.task?.input;
  // JSON.stringify would omit these values silently.
  if (typeof input === 'function' || typeof input === 'symbol') encode(input, 'the input');
  if (typeof (idempotencyKey ?? '') !== 'string') {
    throw invalid('idempotencyKey must be a string; convert it with String()');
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

/** `queue` is the default for an approval, whose queue determines who may decide. */
export function stepOf(step: Step, queue: string): Step {
  if (!(step.job as unknown)) throw invalid(`each step must have a name and a job${'approval' in step ? '; write job: { approval: ... }' : ''}`);
  // The API would treat 0 as the default.
  if (step.job.approval?.timeoutMs === 0) throw invalid('the timeout of an approval must be positive; omit it for the default of 7 days');
  return { ...step, job: specOf(step.job.approval && queue ? { ...step.job, queue: step.job.queue ?? queue } : step.job) };
}

export function isSteps(job: JobOptions | readonly Step[]): job is readonly Step[] {
  return Array.isArray(job);
}

/** Returns true if the job names an upstream job by its position in a bulk submit. */
export function usesPositions(job: JobOptions): boolean {
  return Array.isArray(job.after) && job.after.some((id) => typeof id === 'string' && id.startsWith('#'));
}

/** Returns true if the job waits for the older holders of its unique key. */
export function awaitsKey(job: JobOptions | undefined): boolean {
  const rule = job?.unique?.onConflict;
  return rule === 'UNIQUE_CONFLICT_WAIT' || rule === 'wait';
}

/** Returns the job's unique key if the order in which its jobs are submitted matters. */
export function orderedKey(job: JobOptions | undefined): string | undefined {
  return awaitsKey(job) ? job?.unique?.key : replacedKey(job);
}

/** Returns the job's unique key if the job replaces others. */
export function replacedKey(job: JobOptions | undefined): string | undefined {
  const rule = job?.unique?.onConflict;
  return rule === 'UNIQUE_CONFLICT_REPLACE' || rule === 'replace' ? job?.unique?.key : undefined;
}

/** Throws if the JSON text of a job has lost a part of its input. */
export function checkLosses(input: unknown, json: string, hasSchema: boolean): void {
  const lost = lostCollection(input, json);
  if (lost) throw invalid(`the input has a ${lost}, which JSON lacks; pass an array`);
  const number = !hasSchema && lostNumber(input, json); // A schema has its own check.
  if (number) throw invalid(`the input has ${number}, which JSON lacks; pass null instead`);
}

/** Throws INVALID_ARGUMENT for an input that is far above the limit. `json` contains its text. */
export function checkInputSize(input: unknown, json: string): void {
  const bytes = json.length > 2 * INPUT_BYTES_MAX ? Buffer.byteLength(encode(input, 'the input')) : 0;
  if (bytes <= INPUT_BYTES_MAX) return;
  const remedy = 'store it elsewhere and pass a reference';
  throw invalid(`the input has ${bytes} bytes, and the limit is 256 KiB; ${remedy}`);
}

/** Returns a key in the namespace that `prefix` stands for. */
export function prefixed<Key>(prefix: string, key: Key): Key | string {
  return prefix && key && typeof key === 'string' && !key.startsWith(prefix) ? prefix + key : key;
}

/** Returns the remedy for an unknown option of a task or an app. */
function remedyFor(name: string): string {
  if (name === 'isolate') return 'pass it to app.run() instead';
  return /^timeout(Ms)?$/.test(name) ? 'the time limit of an attempt is runTimeoutMs' : 'remove it, or correct its name';
}

/** Throws if the options of a task or an app have a field that no job can have. */
export function checkJobOptions(what: string, options: JobOptions): void {
  const fields = { ...MESSAGES.SubmitJobRequest, ...MESSAGES.JobSpec };
  for (const [name, value] of Object.entries<unknown>(options)) {
    if (value === undefined || camelName(name) in fields || name === 'runAt') continue;
    throw new TypeError(`${name} is not an option of ${what}; ${remedyFor(name)}`);
  }
}
