// Combines the job options of an app, a task and a submit.
import { isDeepStrictEqual } from 'node:util';
import { sharedByCopies } from '../common/copies';
import { isContainer } from '../common/paths';
import type { JobOptions } from '../common/request';

type Fields = Record<string, unknown>;

/** A worker declares these options of its tasks. */
const DECLARED = ['runTimeoutMs', 'killGraceMs', 'maxAttempts', 'lostAfterMs', 'retry'] as const;
const origins = sharedByCopies('requestOrigins', () => new WeakMap<JobOptions, { task: JobOptions; given: JobOptions }>());

/** Records the options of a request's task, which its workers declare too, and the options that its caller has given. */
export function recordOrigin(request: JobOptions, task: JobOptions, given: JobOptions = {}): void {
  origins.set(request, { task, given: { ...given } });
}

/** Returns the options of a request that its job would also inherit from a worker. */
export function inheritableOf(request: JobOptions): (keyof JobOptions)[] {
  const { task = {}, given = {} } = origins.get(request) ?? {};
  // A job with one attempt would inherit no retries.
  const isGiven = (name: keyof JobOptions): boolean => given[name] !== undefined || (name === 'retry' && isGiven('maxAttempts'));
  return DECLARED.filter((name) => task[name] !== undefined && !isGiven(name) && isDeepStrictEqual(request[name], task[name]));
}

/** Returns the options that are not undefined. */
export function defined<Options extends object>(options: Options | undefined): Partial<Options> | undefined {
  if (!options) return undefined;
  const result: Partial<Options> = {};
  for (const name of Object.keys(options) as (keyof Options)[]) if (options[name] !== undefined) result[name] = options[name];
  return result;
}

/** Returns the fields of a nested option, or undefined if the option is not nested, is empty or disables retries. */
function fieldsOf(name: string, value: unknown): Fields | undefined {
  if (name === 'retry' && typeof value === 'number') value = { times: value };
  if (!isContainer(value) || Array.isArray(value) || Object.keys(value).length === 0) return undefined;
  return name === 'retry' && value.times === 0 ? undefined : value;
}

/** Returns true if the given fields of a nested option replace an inherited field. */
function replaces(name: string, given: Fields, field: string, value: unknown): boolean {
  if (name === 'retry' && field === 'maxDelayMs' && Number(given.delayMs) > Number(value)) return true;
  // An undefined key must be rejected, because the task's key would combine unrelated jobs.
  if (name === 'unique' && field === 'key') return field in given;
  if (name === 'retry' && field.startsWith('jitter')) return (given.jitter ?? given.jitterMilli) !== undefined;
  return (name === 'retry' && field.startsWith('factor') ? (given.factor ?? given.factorMilli) : given[field]) !== undefined;
}

/** Returns `base` without a delay or start time that the options contradict. */
function withoutStart(base: JobOptions, options: JobOptions): JobOptions | undefined {
  const noTime = { runAt: undefined, runAtMs: undefined };
  if (options.runAt ?? options.runAtMs) return defined({ ...base, ...noTime, delayMs: undefined, maxDelayMs: undefined });
  if (options.delayMs === undefined || !(base.runAt ?? base.runAtMs) || options.runAtMs === 0) return base;
  return defined({ ...base, ...noTime });
}

/** Returns `base` with the given options. A nested option inherits the fields that it omits. */
export function inherit(base: JobOptions, options: JobOptions | undefined): JobOptions {
  if (!options) return base;
  const result: Fields = { ...withoutStart(base, options), ...defined(options) };
  for (const name of Object.keys(options) as (keyof JobOptions)[]) {
    const inherited = fieldsOf(name, base[name]);
    const given = inherited && fieldsOf(name, options[name]);
    if (!given) continue;
    const omitted = Object.entries(inherited).filter(([field, value]) => value !== undefined && !replaces(name, given, field, value));
    if (omitted.length > 0) result[name] = { ...given, ...Object.fromEntries(omitted) };
  }
  return result;
}
