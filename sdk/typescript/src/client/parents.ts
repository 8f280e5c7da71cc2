// Links the submits of a handler to its job.
//
// The key of a submit is a hash of its place in the handler and its request. The cluster returns the child of an earlier attempt
// for a known key, unless an attempt has used that key twice. A key that differs by mistake repeats a child, whereas one that is
// equal by mistake loses a child. In doubt, a submit therefore gets no key.
import { createHash } from 'node:crypto';
import { sharedByCopies } from '../common/copies';
import { current, type CurrentAttempt } from '../common/current';
import { camelName, decode, reencode } from '../common/json';
import { encodeSpec, type JobOptions, type JobRequest, usesPositions } from '../common/request';
import type { Connection } from './connection';
import { AUTO_KEY_PREFIX } from './submitter';

type Fields = Record<string, unknown>;

/** The keys of the rows that an attempt has stored at one place, by the hashes of their submits. */
interface RowKeys {
  byDigest: Map<string, string>;
  newest: string;
}

/** @internal The options of each task's definition. They do not identify a child, because a deployment can change them. */
export const declaredByTask = sharedByCopies('declaredByTask', () => new Map<string | undefined, JobOptions>());
const rowKeysByAttempt = sharedByCopies('rowKeys', () => new WeakMap<CurrentAttempt, Map<string, RowKeys>>());

/** These fields say only when a job may run or expires. A handler often computes them, so they do not identify a child. */
const TIMES = new Set(['runAtMs', 'delayMs', 'maxDelayMs', 'headStartMs', 'queueTimeoutMs', 'totalTimeoutMs']);

function hash(value: unknown): string {
  return createHash('sha256').update(reencode(value)).digest('hex').slice(0, 32);
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Returns the parts of a JSON value that differ from `declared`, with sorted keys. */
function canonical(value: unknown, declared?: unknown): unknown {
  if (!isFields(value)) return Array.isArray(value) ? value.map((item) => canonical(item)) : value;
  const base = isFields(declared) ? declared : {};
  const parts = Object.keys(value).sort().flatMap((name): [string, unknown][] => {
    if (!Object.hasOwn(base, name)) return [[name, canonical(value[name])]];
    const part = canonical(value[name], base[name]);
    const isDeclared = reencode(value[name]) === reencode(base[name]) || (reencode(part) === '{}' && reencode(value[name]) !== '{}');
    return isDeclared ? [] : [[name, part]];
  });
  return Object.fromEntries(parts);
}

const declaredSpecs = new WeakMap<JobOptions, unknown>();

/** Returns the parts of a request that make it equal to another one, as JSON values. Throws if the request is not JSON. */
// eslint-disable-next-line @typescript-eslint/no-unused-vars -- The trace context differs in each attempt.
function specified({ idempotencyKey, traceparent, tracestate, ...job }: JobRequest): unknown {
  const specOf = (options: JobOptions): unknown => decode(encodeSpec(options, ''));
  const declared = declaredByTask.get(job.task?.name);
  if (declared && !declaredSpecs.has(declared)) declaredSpecs.set(declared, specOf(declared));
  const parts = canonical(specOf(job), declared && declaredSpecs.get(declared)) as Fields;
  return Object.fromEntries(Object.entries(parts).filter(([name]) => !TIMES.has(camelName(name))));
}

function linkedAttempt({ intercept }: Connection): CurrentAttempt | undefined {
  const attempt = current.getStore()?.attempt;
  return attempt?.mayHaveChildren && attempt.link.destination === intercept?.destination ? attempt : undefined;
}

/** Returns the field `parent` of a submit, with a comma before it. The member of a batch belongs to its batch instead. */
function parentField({ context }: CurrentAttempt, job: JobRequest, key = ''): string {
  return job.inBatch ? '' : `,"parent":{"job_id":"${context.jobId}","fencing_token":${context.fencingToken}${key && `,"key":"${key}"`}}`;
}

/** @internal Returns "CONTENT-ORDER", which are two hashes of a handler's batch. Returns "" for another caller, or if a job is not JSON. */
export function contentDigest(connection: Connection, members: readonly JobRequest[], callback: JobRequest | undefined): string {
  if (!linkedAttempt(connection)) return '';
  try {
    const hashes = members.map((member) => hash(specified(member)));
    return `${hash([hashes.toSorted(), callback ? specified(callback) : null])}-${hash(hashes)}`;
  } catch {
    return ''; // The submit reports the problem.
  }
}

/** Returns the hash of a submit, or undefined if it must not be merged. `earlier` identifies the jobs before it in the same call. */
function digestOf(attempt: CurrentAttempt, place: unknown, job: JobRequest, earlier: readonly (string | undefined)[]): string | undefined {
  try {
    if (job.inBatch || (job.idempotencyKey && !job.idempotencyKey.startsWith(AUTO_KEY_PREFIX))) return undefined;
    const identity = [place, specified(job)];
    if (usesPositions(job)) {
      // After a failure, the upstream jobs are new, and need a new dependent.
      const { jobId, failures } = attempt.context;
      identity.push(job.after?.map((link) => link.startsWith('#') && earlier[Number(link.slice(1))]), jobId, failures);
    }
    return hash(identity);
  } catch {
    return undefined; // The submit reports the problem.
  }
}

/**
 * Returns the key of a row, which also depends on the other requests that preceded its first use at that place. The row's
 * transaction often advances a loop, so an attempt that has stored other rows is not a repetition.
 */
function rowKey(attempt: CurrentAttempt, place: unknown, digest: string): string {
  const places = rowKeysByAttempt.get(attempt) ?? new Map<string, RowKeys>();
  const keys = places.get(reencode(place)) ?? { byDigest: new Map<string, string>(), newest: '' };
  rowKeysByAttempt.set(attempt, places.set(reencode(place), keys));
  const key = keys.byDigest.get(digest) ?? (keys.newest = hash([keys.newest, digest]));
  keys.byDigest.set(digest, key);
  return key;
}

/** @internal Returns the text to append to each submit of one call, or undefined unless the caller is a handler with children. */
export function parentFields(connection: Connection, jobs: readonly JobRequest[], { areRows = false } = {}): string[] | undefined {
  const attempt = linkedAttempt(connection);
  if (!attempt) return undefined;
  const place = attempt.placeOfSubmit();
  const names: (string | undefined)[] = [];
  return jobs.map((job) => {
    const digest = place && digestOf(attempt, place, job, names);
    const key = digest && areRows ? rowKey(attempt, place, digest) : digest;
    names.push(key ?? job.idempotencyKey);
    return parentField(attempt, job, key);
  });
}
