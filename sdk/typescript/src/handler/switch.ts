// The submits of a job that has a plain name, although its app is namespaced.
//
// Another attempt of such a job can run on a worker without the namespace. Its submits with idempotency keys therefore
// use no namespace, so that the keys, queues and requests of all attempts match.
import { sharedByCopies } from '../common/copies';
import { current } from '../common/current';
import { type JobRequest, prefixed, QUALIFIED_NAME, type SubmitOptions } from '../common/request';
import { inputOf } from '../common/snapshot';
import { warnOnce } from '../common/warnings';

/** The options of a request before the namespace was applied, by the request's field `task`. */
export const plainOptions = sharedByCopies('plainOptions', () => new WeakMap<object, SubmitOptions>());

/** Returns the prefix that the running job's name lacks, or "". */
export function omittedPrefix(): string {
  return current.getStore()?.attempt?.assignment.omitted_prefix ?? '';
}

function warn(prefix: string): void {
  const problem = `a job with a plain name uses keys outside the namespace ${prefix.slice(0, -1)}, which do not match the app's other keys`;
  warnOnce(`${problem}; if it submits its own successor, restart that chain from outside a job`);
}

/** Returns the idempotency key of a bulk submit, a batch or a trigger as it is sent. */
export function callKey<Key>(prefix: string, key: Key): Key | string {
  if (!key || !prefix || prefix !== omittedPrefix()) return prefixed(prefix, key);
  warn(prefix);
  return key;
}

/** Returns a request without the namespace if it or its call has a key, and the running job's name is plain. */
export function repeatable<Result>(job: JobRequest<Result>, callHasKey = false): JobRequest<Result> {
  const prefix = omittedPrefix();
  if (!prefix || !(callHasKey || job.idempotencyKey)) return job;
  const plain = job.task && plainOptions.get(job.task);
  if (!plain || !job.task?.name?.startsWith(prefix)) return job;
  warn(prefix);
  const { name } = job.task;
  const task = { ...job.task, name: name.slice(prefix.length), input: inputOf(job.task), [QUALIFIED_NAME]: name };
  const result = { ...job, task };
  // The comparisons preserve any values that the caller has changed in the request.
  if (job.queue === prefix.slice(0, -1) || job.queue === 'default') result.queue = plain.queue;
  if (job.unique && job.unique.key === prefixed(prefix, plain.unique?.key)) result.unique = { ...job.unique, key: plain.unique?.key };
  if (job.idempotencyKey === prefixed(prefix, plain.idempotencyKey)) result.idempotencyKey = plain.idempotencyKey;
  return result;
}
