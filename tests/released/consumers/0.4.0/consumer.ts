// A shop's tasks, wrappers and tests, as written in CommonJS for the TypeScript SDK of release 0.4.0. This file is frozen.
import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import { App, BatchError, ChronosError, Client, Final, JobCancelled, JobFailed, RetryAfter, Snooze, Stopped, WaitTimeout } from 'chronos-tasks';
import type { ClientOptions, ConnectionOptions, Context, FailureReason, Handler, Job, JobFilter, JobInfo, JobOptions } from 'chronos-tasks';
import type { JobRequest, JobState, RerunOptions, Run, RunInfo, RunStep, Schedule, ScheduleOptions, Step, StopCause } from 'chronos-tasks';
import type { SubmitOptions, Task, TlsOptions, TraceContext, TriggerOptions, WaitOptions, Worker, WorkerOptions } from 'chronos-tasks';
import { capture, run, type RunOptions } from 'chronos-tasks/testing';

const queue = 'typescript-0-4';
const wait: WaitOptions = { timeoutMs: 120_000 };

class AuditedClient extends Client {
  readonly audit: string[] = [];

  override submit<Result = unknown>(job: JobRequest<Result>): Promise<Job<Result>> {
    this.audit.push('submit');
    return super.submit({ queue, ...job });
  }

  override submitMany<Result = unknown>(jobs: Iterable<JobRequest<Result>>): Promise<Job<Result>[]> {
    this.audit.push('submitMany');
    return super.submitMany(jobs);
  }

  override async *jobs(filter: JobFilter = {}): AsyncGenerator<JobInfo, void, undefined> {
    yield* super.jobs({ queue, ...filter });
  }

  override schedule(name: string, cron: string | readonly string[], job: JobOptions | readonly Step[], options?: ScheduleOptions): Promise<Schedule> {
    return super.schedule(name, cron, job, { timeZone: 'Europe/Berlin', ...options });
  }

  override trigger(name: string, params?: Record<string, string>, options?: TriggerOptions): Promise<Run> {
    this.audit.push('trigger');
    return super.trigger(name, { currency: 'EUR', ...params }, options);
  }
}

class ShopApp extends App {
  override start(options?: WorkerOptions): Worker {
    return super.start({ queues: [queue], log: () => {}, ...options });
  }
}

class OutOfStock extends Final {}

class RateLimited extends RetryAfter {
  constructor(cause: unknown) {
    super(5000, 'the bank is busy', { cause });
  }
}

const trace = (): TraceContext | undefined => undefined;
const clientOptions: ClientOptions = { callTimeoutMs: 120_000, trace };
const app = new ShopApp(clientOptions);
const billing: JobOptions = { queue, retry: { times: 2, delayMs: 30_000 }, labels: { team: 'billing' }, runTimeoutMs: 60_000 };

const describe: Handler<void, string> = (_, context) => `${context.task} ${context.queue} ${context.attempt} ${context.failures}`;
const add: Task<{ a: number; b: number }, number> = app.task('add', { queue }, ({ a, b }: { a: number; b: number }, context) => {
  context.throwIfStopped();
  context.progress(0.5, 'adding');
  return a + b;
});
const charge = app.task('charge', billing, async (order: number, context) => {
  if (order === 0) throw new OutOfStock('nothing to charge');
  if (order === 1) throw new RateLimited(order);
  if (order === 2) throw new Snooze(5000);
  return describe(undefined, context);
});
const total = app.task('total', { queue }, (_: void, { inputs, params }) => `${params['currency']} ${Object.values(inputs).join('+')}`);

test('options can be read', () => {
  const retries = ({ retry }: JobOptions): number => (typeof retry === 'number' ? retry : (retry?.times ?? 0));
  const delay = (options: SubmitOptions): number => options.delayMs ?? 0;
  const slots = (options: WorkerOptions): number => options.concurrency ?? 10;
  const authority = ({ tls }: ConnectionOptions): TlsOptions['ca'] => tls?.ca;
  const isForced = (options: TriggerOptions & RerunOptions): boolean => options.ignoreOverlap ?? false;
  assert.deepEqual([retries(billing), delay({}), slots({}), authority({}), isForced({})], [2, 0, 10, undefined, false]);
});

test('states and causes can be enumerated', () => {
  const finished: JobState[] = ['JOB_STATE_COMPLETED', 'JOB_STATE_FAILED', 'JOB_STATE_CANCELLED'];
  const reason: FailureReason = 'FAILURE_REASON_TIMEOUT';
  const texts: Record<StopCause, string> = { cancelled: 'c', timeout: 't', shutdown: 's', lost: 'l' };
  const job = { id: 'j1', state: finished[1], failureReason: reason, failureMessage: 'slow' } as JobInfo;
  assert.equal(texts[new Stopped('timeout').cause], 't');
  assert.deepEqual([new JobFailed(job).job, new JobCancelled(job).job, new WaitTimeout('j1', 'run').jobId], [job, job, 'j1']);
  const error = new ChronosError('UNAVAILABLE', 'no node', 'no-leader', 503);
  assert.deepEqual([error.code, error.reason, error.status, new BatchError([error]).results], ['UNAVAILABLE', 'no-leader', 503, [error]]);
});

test('a handler accepts a hand-built context', () => {
  const context: Context = {
    jobId: 'j1', attempt: 2, failures: 1, fencingToken: 1, task: 't', queue: 'q', schedule: '', tickMs: 0, inputs: {}, params: {},
    step: '', runId: '', traceparent: '', tracestate: '', signal: new AbortController().signal, throwIfStopped() {}, progress() {},
  };
  assert.equal(describe(undefined, context), 't q 2 1');
});

test('run() runs one attempt', async () => {
  const reports: [number, string][] = [];
  const options: RunOptions = { onProgress: (fraction, text) => reports.push([fraction, text]) };
  assert.equal((await run(app, add.request({ a: 1, b: 2 }), options)).toFixed(), '3');
  assert.deepEqual(reports, [[0.5, 'adding']]);
  assert.equal(await run(app, charge.request(7), { attempt: 3, failures: 2 }), `charge ${queue} 3 2`);
  assert.equal(await run(app, total.request(), { inputs: { a: 1, b: 2 }, params: { currency: 'EUR' } }), 'EUR 1+2');
  await assert.rejects(run(app, charge.request(0)), OutOfStock);
  await assert.rejects(run(app, charge.request(1)), { delayMs: 5000, cause: 1 });
  await assert.rejects(run(app, charge.request(2)), Snooze);
});

test('capture() records submits', async () => {
  const jobs = await capture(app, async () => {
    await charge.submit(7, { labels: { tenant: 'acme' }, retry: 1, idempotencyKey: 'once' });
    await app.remoteTask<number, void>('other').submitMany([1, 2], { delayMs: 5 });
  });
  assert.deepEqual(jobs.map((job) => [job.task?.name, job.task?.input]), [['charge', 7], ['other', 1], ['other', 2]]);
  assert.deepEqual([jobs[0]?.labels, jobs[0]?.retry, jobs[0]?.idempotencyKey], [{ tenant: 'acme' }, { times: 1 }, 'once']);
});

test('the client can be mocked', async () => {
  const submit = mock.method(app.client, 'submit', async () => ({ id: 'j1', existing: false }));
  assert.equal((await add.submit({ a: 1, b: 2 })).id, 'j1');
  assert.equal(submit.mock.callCount(), 1);
  submit.mock.restore();
});

let worker: Worker;
before(async () => {
  worker = app.start({ concurrency: 2, name: 'shop', labels: { release: '0.4.0' }, prefetch: 1, drainTimeoutMs: 1000 });
  assert.match(await worker.ready(), /^shop/);
});
after(() => worker.stop(1000).then(() => worker.done));

test('jobs run on a cluster', async () => {
  const client = new AuditedClient(clientOptions);
  const job = await client.submit(add.request({ a: 1, b: 2 }));
  assert.deepEqual([await job.result(wait), await add.call({ a: 2, b: 2 }, wait)], [3, 4]);
  const [second] = await client.submitMany([add.request({ a: 3, b: 2 })]);
  assert.equal(await client.job<number>(second?.id ?? '').result(wait), 5);
  const ids: string[] = [];
  for await (const { id } of client.jobs({ states: ['JOB_STATE_COMPLETED'] })) ids.push(id);
  assert.ok(ids.includes(job.id));
  await assert.rejects(charge.call(0, wait), JobFailed);
  const delayed = await add.submit({ a: 0, b: 0 }, { delayMs: 3_600_000 });
  await assert.rejects(delayed.wait({ timeoutMs: 10 }), WaitTimeout);
  assert.equal((await delayed.cancel()).state, 'JOB_STATE_CANCELLED');
  assert.deepEqual(client.audit, ['submit', 'submitMany']);
  client.close();
});

test('a workflow runs on a cluster', async () => {
  const client = new AuditedClient(clientOptions);
  const steps: Step[] = [{ name: 'a', job: add.request({ a: 1, b: 2 }) }, { name: 'sum', after: ['a'], job: total.request() }];
  assert.equal((await client.schedule(queue, '@manual', steps, { overlap: 'OVERLAP_POLICY_ALLOW' })).spec?.timeZone, 'Europe/Berlin');
  const info: RunInfo = await client.run((await client.trigger(queue)).id).wait(wait);
  const last: RunStep | undefined = info.steps.find(({ name }) => name === 'sum');
  assert.equal(await client.job(last?.jobId ?? '').result(), 'EUR 3');
  await client.deleteSchedule(queue);
  client.close();
});
