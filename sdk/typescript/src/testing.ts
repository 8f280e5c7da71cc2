// Helpers for the unit tests of applications. They need no cluster.
import type { App } from './app';
import type { JobRequest } from './client';
import type { Context } from './context';
import { current } from './current';
import { ChronosError } from './errors';
import { camelCase, encode } from './json';
import { encodeProgress } from './outcome';
import { convert } from './validation';

export interface RunOptions extends Partial<Omit<Context, 'task' | 'input' | 'progress' | 'throwIfStopped'>> {
  /** Receives the handler's progress reports. */
  onProgress?: (fraction: number, text: string) => void;
}

/**
 * Runs one attempt of a task in this thread, and returns its result. JSON, schemas and middleware apply as on a
 * worker. The handler's exceptions propagate, and an invalid input or result throws Final. The options set the context.
 */
export async function run<Result>(app: App, job: JobRequest<Result>, options: RunOptions = {}): Promise<Result> {
  const { onProgress, signal = new AbortController().signal, ...fields } = options;
  const task = job.task?.name ?? '';
  const context: Context = {
    jobId: 'jtest',
    attempt: 1,
    failures: 0,
    fencingToken: 1,
    queue: job.queue ?? 'default',
    schedule: '',
    tickMs: 0,
    upstreamFailures: [],
    params: {},
    step: '',
    runId: '',
    traceparent: job.traceparent ?? '',
    tracestate: job.tracestate ?? '',
    ...fields,
    inputs: JSON.parse(encode(fields.inputs ?? {}, 'the inputs')) as Context['inputs'],
    input: JSON.parse(encode(job.task?.input, 'the input')),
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
  const json = await current.run({ context }, () => app.registry.execute(context, (handler) => handler()));
  const schema = app.registry.schemas.get(task)?.result;
  return (schema ? await convert(schema, json, 'the result') : JSON.parse(json)) as Result;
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
    const { spec, ...fields } = camelCase(JSON.parse(submit)) as { spec: JobRequest };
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
