// Recognizes a cluster that is too old for this SDK. No response names its node's release, so this needs no request.
import { ChronosError } from './errors';
import { decode, reencode } from './json';

const LEVEL_MIN = 9;
/** From this feature level on, a poll can have `task_options` and `concurrency`. */
export const DECLARATIONS_LEVEL = 10;
/** From this feature level on, a submit can have a parent, and a handler can return a child. */
export const CHILDREN_LEVEL = 10;
const REMEDY = 'this SDK needs release 0.9.0 or later; upgrade all nodes, and if the feature level is held, run `chronos cluster finalize`';

/** Throws if the feature level in a poll's response is too low. The error is temporary, because the node may only lag behind. */
export function checkLevel(level = 0): void {
  if (level < LEVEL_MIN) throw new ChronosError('UNAVAILABLE', `the cluster's feature level is below ${LEVEL_MIN}, and ${REMEDY}`);
}

/** Returns the value of a field that every supported node sends. Throws if it is missing. */
export function required<Value>(value: Value | undefined, field: string): Value {
  if (value === undefined) throw new ChronosError('UNIMPLEMENTED', `the node's response lacks the field ${field}, and ${REMEDY}`);
  return value;
}

/**
 * Returns a submit without its parents if a node of release 0.9.0 has rejected it for them. That node belongs to another cluster
 * than the handler's, where a newer node would ignore the parents.
 */
export function withoutParents(body: string, response: string): string | undefined {
  if (!response.includes('parent: is not a field of SubmitJobRequest') || !body.includes('"parent":')) return undefined;
  const request = decode(body) as { parent?: unknown; jobs?: { parent?: unknown }[] };
  const children = (request.jobs ?? [request]).filter((job) => job.parent);
  for (const job of children) delete job.parent;
  return children.length > 0 ? reencode(request) : undefined;
}

/** Returns the message of a node's error, with the remedy if the node does not know a field or a method. */
export function withUpgradeAdvice(detail: string): string {
  const unknown = /: is not a field of |^there is no endpoint at (\S*\/(Plan|Write)Schedules)?/.exec(detail);
  if (unknown?.[1]) {
    return `${detail}; the node is too old: to store schedules, upgrade all nodes to release 0.10.0 or later`;
  }
  return unknown ? `${detail}; if the name is correct, the node is too old: ${REMEDY}` : detail;
}

/** Below this feature level, a result may have only SMALL_RESULT_BYTES. */
export const LARGE_RESULTS_LEVEL = 10;
export const SMALL_RESULT_BYTES = 65536;
