// Helpers for the unit tests of applications. They need no cluster.
import type { App } from './app';
import type { JobRequest } from './client';
import type { Context } from './context';
import { camelCase, encode } from './json';
import { encodeProgress, encodeResult } from './outcome';

export interface RunOptions extends Partial<Omit<Context, 'task' | 'progress' | 'throwIfStopped'>> {
  /** Receives the handler's progress reports. */
  onProgress?: (fraction: number, text: string) => void;
}

/**
 * Runs one attempt of a task in this thread, and returns its result. The input and the result pass through JSON, as on
 * a worker. The handler's exceptions propagate, and an invalid result throws Final. The options set the context.
 */
export async function run<Result>(app: App, job: JobRequest<Result>, options: RunOptions = {}): Promise<Result> {
  const { onProgress, signal = new AbortController().signal, ...fields } = options;
  const task = job.task?.name ?? '';
  const handler = app.handlers.get(task);
  if (!handler) throw new Error(`the app has no handler for the task "${task}"`);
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
    task,
    signal,
    throwIfStopped() {
      signal.throwIfAborted();
    },
    progress(fraction, text = '') {
      const progress = encodeProgress(fraction, text);
      onProgress?.(progress.done_milli / 1000, progress.text);
    },
  };
  const input = JSON.parse(encode(job.task?.input, 'the input')) as never;
  return JSON.parse(encodeResult(await handler(input, context))) as Result;
}

/** Calls `body`, and returns the jobs that the app submitted in the meantime. They are not sent to a cluster. */
export async function capture(app: App, body: () => unknown): Promise<JobRequest[]> {
  const jobs: JobRequest[] = [];
  const previous = app.client.intercept;
  app.client.intercept = (submit) => {
    const { spec, ...fields } = camelCase(JSON.parse(submit)) as { spec: JobRequest };
    return `jtest${jobs.push({ ...spec, ...fields })}`;
  };
  try {
    await body();
  } finally {
    app.client.intercept = previous;
  }
  return jobs;
}
