// Helpers for the unit tests of applications. They need no cluster.
import type { App } from './app';
import { countsOf, LOCAL_ID, localMembers } from './batch';
import type { Context } from './context';
import { current } from './current';
import { ChronosError } from './errors';
import { addToJSON, camelCase, encode } from './json';
import { encodeProgress } from './outcome';
import type { JobRequest } from './request';
import type { Member } from './schema';
import { convert } from './validation';

export interface RunOptions extends Partial<Omit<Context, 'task' | 'input' | 'progress' | 'throwIfStopped'>> {
  /** Receives the handler's progress reports. */
  onProgress?: (fraction: number, text: string) => void;
  /** For a callback, these are the results of its batch. An Error stands for a failed member. */
  results?: readonly unknown[];
}

function memberOf(app: App, value: unknown, position: number): Member {
  const member = { position, jobId: 'jtest', reused: false, exitCode: 0, termSignal: 0 };
  if (value instanceof Error) {
    return { ...member, state: 'JOB_STATE_FAILED', failureReason: 'FAILURE_REASON_ERROR', message: String(value) };
  }
  const result = app.client.decode(encode(value, 'a result'));
  const outcome = { state: 'JOB_STATE_COMPLETED', failureReason: 'FAILURE_REASON_UNSPECIFIED', message: '', result };
  return camelCase({ ...member, ...outcome }) as Member;
}

/**
 * Runs one attempt of a task in this thread, and returns its result. JSON, schemas and middleware apply as on a
 * worker. The handler's exceptions propagate, and an invalid input or result throws Final. The options set the context.
 */
export async function run<Result>(app: App, job: JobRequest<Result>, options: RunOptions = {}): Promise<Result> {
  const { onProgress, results, signal = new AbortController().signal, ...fields } = options;
  const task = job.task?.name ?? '';
  const isItem = fields.item !== undefined;
  const { decode } = app.client;
  const members = results?.map((value, position) => memberOf(app, value, position));
  const batch = members && { [LOCAL_ID]: { batch: LOCAL_ID, ...countsOf(members) } };
  const context: Context = {
    jobId: 'jtest',
    originId: fields.jobId ?? 'jtest',
    attempt: 1,
    failures: 0,
    fencingToken: 1,
    queue: job.queue ?? 'default',
    schedule: '',
    tickMs: 0,
    upstreamFailures: [],
    params: {},
    step: isItem ? 'test' : '',
    runId: '',
    memberOf: isItem ? 'jteststep' : (job.inBatch ?? ''),
    position: 0,
    traceparent: job.traceparent ?? '',
    tracestate: job.tracestate ?? '',
    ...fields,
    inputs: decode(encode({ ...fields.inputs, ...batch }, 'the inputs')) as Context['inputs'],
    input: decode(encode(job.task?.input ?? fields.item, 'the input')),
    item: decode(encode(fields.item, 'the item')),
    task,
    signal,
    throwIfStopped() {
      signal.throwIfAborted();
    },
    log: fields.log ?? console.log,
    progress(fraction, text = '') {
      const progress = encodeProgress(fraction, text);
      onProgress?.(progress.done_milli / 1000, progress.text);
    },
  };
  addToJSON(context);
  if (members) localMembers.set(context, members);
  const json = await current.run({ context }, () => app.registry.execute(context, (handler) => handler()));
  const schema = app.registry.schemas.get(task)?.result;
  return (schema ? await convert(schema, json, 'the result') : decode(json)) as Result;
}

const uniqueKeyOf = (job: JobRequest): string => JSON.stringify([job.queue?.length ? job.queue : 'default', job.unique?.key]);

/**
 * Calls `body`, and returns the jobs that the app submitted in the meantime, except those that were replaced. They are
 * not sent to a cluster.
 */
export async function capture(app: App, body: () => unknown): Promise<JobRequest[]> {
  let jobs: JobRequest[] = [];
  let count = 0;
  const previous = app.client.intercept;
  app.client.intercept = (submit) => {
    const { spec, ...fields } = camelCase(app.client.decode(submit)) as { spec: JobRequest };
    if (spec.unique?.onConflict === 'UNIQUE_CONFLICT_REPLACE') {
      if (!spec.unique.key) throw new ChronosError('INVALID_ARGUMENT', 'spec.unique.key: is required');
      jobs = jobs.filter((job) => uniqueKeyOf(job) !== uniqueKeyOf(spec));
    }
    jobs.push({ ...spec, ...fields });
    return `jtest${++count}`;
  };
  try {
    await body();
  } finally {
    app.client.intercept = previous;
  }
  return jobs;
}

/**
 * Runs each member of a batch that `capture` recorded, and then its callback. Returns the callback's result. A member's
 * exception propagates, unless the callback's `when` lets it run after failures. If ANY_FAILED is not met, the result
 * is null.
 */
export async function runBatch(app: App, jobs: readonly JobRequest[]): Promise<unknown> {
  const callbacks = jobs.filter((job) => job.after?.[0]?.startsWith(LOCAL_ID));
  const [callback] = callbacks;
  if (!callback || callbacks.length > 1) {
    throw new Error(`expected the captured jobs of one batch with a callback, but found ${callbacks.length} callbacks`);
  }
  const { when = 'DEPENDENCY_RULE_ALL_SUCCESS' } = callback;
  const results: unknown[] = [];
  for (const member of jobs.filter((job) => job.inBatch === callback.after?.[0])) {
    try {
      results.push(await run(app, member, { position: results.length }));
    } catch (error) {
      if (when === 'DEPENDENCY_RULE_ALL_SUCCESS') throw error;
      results.push(error instanceof Error ? error : new Error(String(error)));
    }
  }
  const isNeeded = when !== 'DEPENDENCY_RULE_ANY_FAILED' || results.some((result) => result instanceof Error);
  return isNeeded ? run(app, callback, { results }) : null;
}
