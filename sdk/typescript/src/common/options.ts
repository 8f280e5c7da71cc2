// Converts options to the form of the API. The SDK also accepts plain names of enum values, dates and fractions.
import { types } from 'node:util';
import { ChronosError } from './errors';
import { isUserData } from './json';
import { ENUM_VALUES } from './schema';

/** Lets the given timestamp fields also be dates. */
export type WithDates<T, Fields extends keyof T> = Omit<T, Fields> & { [Field in Fields]?: T[Field] | Date };

const TIMESTAMPS = new Set(['runAtMs', 'startMs', 'endMs', 'createdAfterMs', 'createdBeforeMs']);

function wireNumber(name: string, value: number): number {
  // JSON would turn these numbers into an unset field.
  if (!Number.isFinite(value)) throw new ChronosError('INVALID_ARGUMENT', `${name} must be a finite number, but it is ${value}`);
  // Other negative times must not become 0 or -1, which select the default and no limit.
  return name.endsWith('Ms') && (value > 0 || name === 'headStartMs') ? Math.ceil(value) : value;
}

function wireValue(name: string, value: unknown): unknown {
  if (isUserData(name, value)) return value;
  if (typeof value === 'number') return wireNumber(name, value);
  if (typeof value === 'string') return ENUM_VALUES.get(name)?.find(([plain]) => plain === value)?.[1] ?? value;
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => wireValue(typeof item === 'object' ? '' : name, item));
  return types.isDate(value) && TIMESTAMPS.has(name) ? wireNumber(name, value.getTime()) : wireForm(value);
}

/** Returns options in the form of the API, without changing the argument. Throws for NaN and Infinity. */
export function wireForm<T extends object>(options: T): T {
  let result = options;
  for (const name of Object.keys(options)) {
    const given = options[name as keyof T];
    const value = wireValue(name, given);
    if (value !== given) result = { ...result, [name]: value };
  }
  return result;
}
