// Combines the job options of an app, a task and a submit.
import { isContainer } from '../common/paths';
import { awaitsKey, type JobOptions } from '../common/request';
import { DEFAULTS } from '../common/schema';
import { warnOnce } from '../common/warnings';

type Fields = Record<string, unknown>;

/** The loss of a field that has one of these values has no effect. */
const USUAL: Partial<Record<string, Fields[]>> = {
  retry: [DEFAULTS.Retry, { factor: 2 }],
  unique: [{ onConflict: 'existing' }, { onConflict: 'UNIQUE_CONFLICT_EXISTING' }],
};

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
function withoutStart(task: string, base: JobOptions, options: JobOptions, merges: boolean): JobOptions | undefined {
  const noTime = { runAt: undefined, runAtMs: undefined };
  if (options.runAt ?? options.runAtMs) return defined({ ...base, ...noTime, delayMs: undefined, maxDelayMs: undefined });
  if (options.delayMs === undefined || !(base.runAt ?? base.runAtMs) || options.runAtMs === 0) return base;
  if (merges || options.delayMs > 0) return defined({ ...base, ...noTime });
  warnOnce(`the start time of task ${task} overrides the delayMs of its job; remove it from the task, or make the app strict`);
  return base;
}

/**
 * Returns `base` with the given options. If `merges` is true, a nested option inherits the fields that it omits, and so
 * does a unique key with the rule 'wait'. Otherwise, it loses them, with a warning.
 */
export function inherit(task: string, base: JobOptions, options: JobOptions | undefined, merges: boolean): JobOptions {
  if (!options) return base;
  const result: Fields = { ...withoutStart(task, base, options, merges), ...defined(options) };
  for (const name of Object.keys(options) as (keyof JobOptions)[]) {
    const inherited = fieldsOf(name, base[name]);
    const given = inherited && fieldsOf(name, options[name]);
    if (!given) continue;
    const omitted = Object.entries(inherited).filter(([field, value]) => value !== undefined && !replaces(name, given, field, value));
    if (omitted.length === 0) continue;
    if (merges || (name === 'unique' && (awaitsKey(base) || awaitsKey(options)))) {
      result[name] = { ...given, ...Object.fromEntries(omitted) };
      continue;
    }
    const [lost] = omitted.find(([field, value]) => !USUAL[name]?.some((usual) => usual[field] === value)) ?? [];
    if (lost) warnOnce(`a job of task ${task} loses the task's ${name}.${lost}; repeat it in the job's options, or make the app strict`);
  }
  return result;
}
