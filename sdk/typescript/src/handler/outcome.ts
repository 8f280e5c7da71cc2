// Converts a handler's return value or exception to an outcome. The worker and the test helpers share these rules.
import { inspect } from 'node:util';
import { AS_CHILD, isHandle, rejectHandles, rejectRequests } from '../common/children';
import type { Context, Outcome } from '../common/context';
import { Deferral, Final, InvalidStage, RetryAfter, Snooze, Stopped } from '../common/errors';
import { encode, lostCollection } from '../common/json';
import { CHILDREN_LEVEL, LARGE_RESULTS_LEVEL, SMALL_RESULT_BYTES } from '../common/release';

export type Completion = Extract<Outcome<string>, { outcome: 'completed' }>;

const RESULT_BYTES_MAX = 1 << 20;
const GROUP_MEMBERS_MAX = 1000;
/** The causes of an error can form a cycle. */
const CAUSES_MAX = 100;
/** The tasks for which a warning about the result has been emitted. */
const warned = new Set<string>();

/** Returns at most `maxBytes` of the text as valid UTF-8 on one line. The API rejects other strings. */
export function printable(text: string, maxBytes: number): string {
  const bytes = Buffer.from(text.slice(0, maxBytes).replace(/\p{Cc}+/gu, ' '));
  let end = Math.min(bytes.length, maxBytes);
  while (((bytes[end] ?? 0) & 0xc0) === 0x80) end--;
  return bytes.toString('utf8', 0, end);
}

/** Returns the outcome of a handler that has returned a child, or else undefined. Throws Final if its job cannot wait for it. */
export function returnedChild(result: unknown, level: number): Completion | undefined {
  if (!isHandle(result)) return undefined;
  const child = result[AS_CHILD]();
  if (level >= CHILDREN_LEVEL) return { outcome: 'completed', result: 'null', child };
  const problem = `the handler has returned job ${child.id}, which runs on its own, because the cluster's feature level is below ${CHILDREN_LEVEL}`;
  throw new Final(`${problem}; upgrade all nodes and run \`chronos cluster finalize\`, or return the job's id`);
}

/** Returns the JSON text of a handler's result. Throws Final if the cluster cannot store it. */
export function encodeResult(result: unknown, task: string, level: number): string {
  const limit = level < LARGE_RESULTS_LEVEL ? SMALL_RESULT_BYTES : RESULT_BYTES_MAX;
  let text: string;
  try {
    text = encode(result, 'the result');
    rejectHandles(result, text, 'the result');
    rejectRequests(result, text);
  } catch (error) {
    throw new Final((error as Error).message);
  }
  if (text.length * 3 > limit && Buffer.byteLength(text) > limit) {
    const size = `${Buffer.byteLength(text)} bytes, and the limit is ${limit}`;
    throw new Final(`the result has ${size}; store it elsewhere and return a reference`);
  }
  // This is not an error, because a handler such as `(id) => seen.add(id)` returns a Set that no caller needs.
  const lost = !warned.has(task) && lostCollection(result, text);
  if (lost) {
    warned.add(task);
    process.emitWarning(`chronos: the result of task ${task} has a ${lost}, which becomes {}; return an array instead`);
  }
  return text;
}

/** Returns a thrown value as text, with its stack trace. It never throws. */
export function describe(error: unknown): string {
  try {
    return inspect(error);
  } catch {
    return 'a value that cannot be printed'; // A getter or a custom inspect function of the value has thrown.
  }
}

/** Returns true for InvalidStage, and for an error that has it as a cause and does not request another attempt. */
function isInvalidStage(error: unknown, depth = 0): boolean {
  if (!(error instanceof Error) || error instanceof RetryAfter || error instanceof Snooze || depth > CAUSES_MAX) return false;
  return error instanceof InvalidStage || isInvalidStage(error.cause, depth + 1);
}

/**
 * Returns the error that decides the outcome. In an AggregateError, a Final takes precedence. A RetryAfter or a Snooze
 * applies only if the group has no ordinary error.
 */
export function decisive(error: unknown): unknown {
  if (!(error instanceof AggregateError)) return error;
  const all = new Set<unknown>([error]);
  for (const each of all) {
    if (!(each instanceof AggregateError) || !Array.isArray(each.errors) || all.size > GROUP_MEMBERS_MAX) continue;
    for (const member of each.errors) all.add(member);
  }
  const members = [...all].filter((each) => !(each instanceof AggregateError));
  const onlyDelays = members.every((each) => each instanceof RetryAfter || each instanceof Snooze);
  const first = (type: typeof Final | typeof RetryAfter): unknown => members.find((each) => each instanceof type);
  return first(Final) ?? members.find((each) => isInvalidStage(each)) ?? (onlyDelays ? (first(RetryAfter) ?? members[0]) : undefined) ?? error;
}

export function outcomeOfError(thrown: unknown): Outcome<never> {
  const stack = describe(thrown);
  const failed = { outcome: 'failed', stack: `${stack}\n`, final: false, delayMs: 0 } as const;
  try {
    const error = decisive(thrown);
    if (error instanceof Deferral) return { outcome: 'snoozed', delayMs: error.delayMs, deferral: printable(error.message, 1024) };
    if (error instanceof Snooze) return { outcome: 'snoozed', delayMs: Math.ceil(error.delayMs) };
    const final = error instanceof Final || isInvalidStage(error);
    // In a report, a delay of 0 selects the job's retry policy.
    const delayMs = error instanceof RetryAfter ? Math.max(1, Math.ceil(error.delayMs)) : 0;
    const message = !(error instanceof Error) ? stack : error instanceof Final || delayMs ? error.message : String(error);
    return { ...failed, message: printable(message, 1024), final, delayMs };
  } catch {
    return { ...failed, message: 'the handler threw a value that cannot be printed' };
  }
}

/** Returns the error to report to a monitoring system, or undefined for a delay, a cancellation or a release. */
export function failureOf(thrown: unknown, { signal }: Context): { error: unknown } | undefined {
  const error = signal.reason instanceof Stopped ? signal.reason : decisive(thrown);
  if (error instanceof Stopped) return error.cause === 'timeout' ? { error } : undefined;
  return error instanceof Snooze || error instanceof RetryAfter ? undefined : { error: thrown };
}

/** Converts the arguments of `Context.progress` to the API's form. */
export function encodeProgress(fraction: number, text: string): { done_milli: number; text: string } {
  if (!(fraction >= 0 && fraction <= 1)) throw new RangeError(`progress must be from 0 to 1, but it is ${fraction}`);
  if (typeof text !== 'string') throw new TypeError('the text of a progress report must be a string');
  return { done_milli: Math.round(fraction * 1000), text: printable(text, 200) };
}
