// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.6.0. This file is frozen.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, mock, test } from 'node:test';
import { App, BatchError, ChronosError, Client, JobFailed, RetryAfter, Snooze } from 'chronos-tasks';
import type { AppOptions, Context, FailureHook, FailureOptions, Job, JobFilter, JobInfo, JobOptions, JobRequest } from 'chronos-tasks';
import type { RetryOptions, Run, ScheduleOptions, Schema, SubmitManyOptions, TriggerOptions, Worker, WorkerOptions } from 'chronos-tasks';
import { capture, eager, run } from 'chronos-tasks/testing';

const name = 'typescript-0-6';
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

class AuditedClient extends Client {
  override submitMany<Result = unknown>(jobs: Iterable<JobRequest<Result>>, options?: SubmitManyOptions): Promise<Job<Result>[]> {
    return super.submitMany(jobs, { partial: true, ...options });
  }

  override async demand(queue: string): Promise<number> {
    return Math.min(await super.demand(queue), 10);
  }

  override trigger(schedule: string, params?: Record<string, string | number | bigint | boolean>, options?: TriggerOptions): Promise<Run> {
    return super.trigger(`${name}.${schedule}`, params, options);
  }
}

class ShopApp extends App {
  override start(options?: WorkerOptions): Worker {
    return super.start({ log: () => {}, ...options });
  }
}

class Refused extends Error {}

const schema = <Given, Value>(parse: (value: Given) => Value): Schema<Given, Value> => ({
  '~standard': { version: 1, validate: (value) => ({ value: parse(value as Given) }) },
});
const alert: FailureHook = (error, context) => void events.push(`${context.task} failed in attempt ${context.attempt}: ${String(error)}`);
const retry: RetryOptions = { times: 2, delayMs: 0.5, factor: 1.5 };
const failures: FailureOptions = { retryOn: [Refused] };
const options: AppOptions = {
  name, namespaced: true, plainNames: false, strict: true, useBigInt: true, rejectCollections: true, callTimeoutMs: 120_000,
  defaults: { retry, labels: { team: 'shop' }, ...failures }, onFailure: alert,
};
const app = new ShopApp(options);

const day = schema((given: Date | string) => new Date(given));
const nextDay = app.task('next-day', { input: day, result: day }, (date) => new Date(date.getTime() + 86_400_000));
const connect = app.task('connect', { onFailure: () => events.push('own hook') }, (until: number, { attempt, isLastAttempt }): boolean => {
  if (until < 0) throw new RangeError('invalid');
  if (attempt < until) throw new Refused();
  return isLastAttempt;
});
function describe(context: Context): string {
  const isLast: boolean = context.isLastAttempt;
  const labels = Object.entries(context.labels).map(([key, value]) => `${key}=${value.toUpperCase()}`);
  return `${isLast} ${labels.join()} ${typeof context.typedParams['n']}`;
}
const report = app.task('report', { retryOn: (error) => error instanceof Refused }, (_: void, context) => describe(context));

test('options have their plain forms', async () => {
  const worker: WorkerOptions = { queues: { mail: 2 }, exitWhenIdleMs: 5000, plainNames: true };
  const filter: JobFilter = { createdAfterMs: new Date(5), states: ['completed'], waiting: ['retrying'] };
  const schedule: ScheduleOptions = { startMs: new Date(5), overlap: 'allow' };
  const job: JobOptions = { runAt: new Date(5), unique: { key: 'k', onConflict: 'wait' } };
  const cleanup: JobOptions = { after: ['j11'], when: 'all_done' };
  const time = (value: number | Date | undefined): number => Number(value);
  const queues = (given: readonly string[] | Readonly<Record<string, number>> = []): number => Object.keys(given).length;
  assert.deepEqual([queues(worker.queues), time(filter.createdAfterMs), time(schedule.startMs), time(job.runAt)], [1, 5, 5, 5]);
  const [sent] = await capture(app, () => connect.submit(1, { ...job, labels: { tenant: 'acme' } }));
  assert.equal((await capture(app, () => connect.submit(1, cleanup))).length, 1);
  assert.deepEqual([sent?.task?.name, sent?.queue, sent?.runAtMs], [`${name}:connect`, name, 5]);
  assert.deepEqual(sent?.labels, { team: 'shop', tenant: 'acme' });
  assert.deepEqual([new Snooze(new Date(0)).delayMs <= 1, new RetryAfter(new Date(Date.now() + 3_600_000)).delayMs > 0], [true, true]);
  assert.equal(new ChronosError('ALREADY_EXISTS', 'used', '', 409, '', 'j3').existingJobId, 'j3');
});

test('a handler accepts a hand-built context', () => {
  const context: Context = {
    jobId: 'j1', originId: 'j1', attempt: 1, failures: 0, isLastAttempt: true, fencingToken: 1, task: 't', queue: 'q',
    labels: { a: 'b' }, schedule: '', tickMs: 0, input: null, inputs: {}, upstreamFailures: [], params: {}, typedParams: { n: 1 },
    step: '', runId: '', item: null, memberOf: '', position: 0, traceparent: '', tracestate: '',
    signal: new AbortController().signal, progress() {}, log() {}, throwIfStopped() {},
  };
  assert.equal(describe(context), 'true a=B number');
});

test('run() sets the new parts of the context', async () => {
  assert.equal(await run(app, report.request(), { isLastAttempt: true, labels: { a: 'b' }, typedParams: { n: 1n } }), 'true a=B bigint');
  assert.deepEqual(await run(app, nextDay.request(new Date(0))), new Date(86_400_000));
});

test('all attempts receive the same generated defaults', async () => {
  let clock = Date.UTC(2030, 0, 1);
  const [plain, strict] = [new App(), new App({ strict: true })];
  const pay = plain.task('pay', { input: schema((given: object) => ({ key: randomUUID(), ...given })) }, ({ key }) => key);
  const stamp = strict.task('stamp', { input: schema((given: object) => ({ at: clock, ...given })) }, ({ at }) => at);
  const [[paid = {}], [stamped = {}]] = [await capture(plain, () => pay.submit({})), await capture(strict, () => stamp.submit({}))];
  clock += 1000;
  assert.equal(await run(plain, paid), await run(plain, paid, { attempt: 2 }));
  assert.equal(await run(strict, stamped), clock - 1000);
});

test('eager() runs jobs during their submits', async () => {
  events.length = 0;
  const jobs: JobInfo[] = await eager(app, async () => {
    assert.equal(await connect.call(3), true);
    await assert.rejects(connect.call(-1), JobFailed);
  });
  assert.deepEqual(jobs.map(({ state }) => state), ['JOB_STATE_COMPLETED', 'JOB_STATE_FAILED']);
  assert.deepEqual(events, ['own hook', `${name}:connect failed in attempt 1: RangeError: invalid`]);
});

test('the client can be mocked', async () => {
  const runNow = mock.fn(async () => {});
  const fake: Pick<Job, 'id' | 'runNow'> = { id: 'j1', runNow };
  const submitMany = mock.method(app.client, 'submitMany', async () => [fake]);
  for (const job of await connect.submitMany([1], { partial: true })) await job.runNow();
  assert.equal(runNow.mock.callCount(), 1);
  submitMany.mock.restore();
});

let worker: Worker;
before(async () => {
  worker = app.start({ queues: { [name]: 2 } });
  await worker.ready();
});
after(() => worker.stop());

test('a waiting job can be run now', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  const job = await connect.submit(3, { delayMs: 3_600_000 });
  const waiting: string[] = [];
  for await (const { id } of client.jobs({ queue: name, waiting: ['scheduled'], createdAfterMs: new Date(1) })) waiting.push(id);
  assert.deepEqual([waiting, await client.demand(name)], [[job.id], 0]);
  await job.runNow();
  assert.equal(await job.result(wait), true);
  const circular: unknown[] = [];
  circular.push(circular);
  const requests = [1, circular].map((input) => ({ queue: `${name}-other`, task: { name: 'unserved', input } }));
  await assert.rejects(client.submitMany(requests), (error) => error instanceof BatchError && !(error.results[0] instanceof Error));
  client.close();
});

test('results and parameters keep their types on a cluster', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  const batch = await app.client.submitBatch([nextDay.request(new Date(0))]);
  await batch.wait(wait);
  for await (const result of batch.results<Date>({ convert: true })) assert.equal(result.getTime(), 86_400_000);
  await app.client.schedule('daily', '@manual', report.request(), { params: [{ name: 'n', type: 'integer' }] });
  const { id } = await client.trigger('daily', { n: 2 });
  assert.match(await client.job<string>(id).result(wait), /^false .*team=SHOP number$/);
  client.close();
});
