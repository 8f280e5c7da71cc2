// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.5.0. This file is frozen.
import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import { App, ChronosError, Client, currentContext, Final, isHandlerProcess, ResultUnusable, useSentry } from 'chronos-tasks';
import type { AppOptions, Batch, BatchOptions, BatchProgress, Context, Hook, Job, JobFilter, JobInfo, JobOptions } from 'chronos-tasks';
import type { JobRequest, JobState, Member, Middleware, RemoteTaskOptions, Run, ScheduleChanges, ScheduleOptions } from 'chronos-tasks';
import type { Schema, Step, SubmitOptions, TaskOptions, TriggerOptions, UpstreamFailure, Worker, WorkerOptions } from 'chronos-tasks';
import { capture, run, runBatch } from 'chronos-tasks/testing';

const queue = 'typescript-0-5';
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

class AuditedClient extends Client {
  override submitMany<Result = unknown>(jobs: Iterable<JobRequest<Result>>, options?: Pick<SubmitOptions, 'idempotencyKey'>): Promise<Job<Result>[]> {
    return super.submitMany(jobs, { idempotencyKey: `${queue}-bulk`, ...options });
  }

  override submitBatch<Result = unknown>(members: Iterable<JobRequest>, callback?: JobRequest<Result>, options?: BatchOptions): Promise<Batch<Result>> {
    return super.submitBatch(members, callback, { name: 'audited', ...options });
  }

  override trigger(name: string, params?: Record<string, string>, options?: TriggerOptions): Promise<Run> {
    return super.trigger(name, params, { ignoreOverlap: true, ...options });
  }
}

class ShopApp extends App {
  constructor(options: AppOptions) {
    super({ callTimeoutMs: 120_000, ...options });
  }

  override schedule(name: string, cron: string | readonly string[], job: JobOptions | readonly Step[], options?: ScheduleOptions): void {
    super.schedule(name, cron, job, { labels: { team: 'shop' }, ...options });
  }

  override async syncSchedules(options?: { dryRun?: boolean | undefined }): Promise<ScheduleChanges> {
    const changes = await super.syncSchedules(options);
    return { created: changes.created.sort(), updated: changes.updated, deleted: changes.deleted };
  }
}

function schema<Given, Value>(parse: (value: Given) => Value): Schema<Given, Value> {
  const validate = (value: unknown) => {
    try {
      return { value: parse(value as Given) };
    } catch (error) {
      return { issues: [{ message: String(error), path: ['value'] }] };
    }
  };
  return { '~standard': { version: 1, validate } };
}

const app = new ShopApp({ name: queue });
const traceTask: Middleware<Context> = (context, next) => {
  events.push(context.task);
  return next();
};
const reconnect: Hook = () => {};
app.aroundTask(traceTask);
app.aroundSubmit((jobs, next) => {
  for (const job of jobs) job.limitKey = 'shop';
  return next();
});
app.onProcessStart(reconnect);
app.onProcessExit(reconnect);
app.onProcessCrash((error, context) => events.push(`${context.jobId} ${error.message}`));

let clock = Date.UTC(2030, 0, 1);
const positive = schema((n: number) => (n > 0 ? n : assert.fail('not positive')));
const checked: RemoteTaskOptions<number, number> = { queue, input: positive, result: positive };
const yearly: TaskOptions<void, number> = { queue, cron: '0 3 1 1 *', timeZone: 'Europe/Berlin' };
const square = app.task('square', checked, (n) => n * n);
const numbers = app.task('numbers', { queue }, () => [1, 2]);
const addUp = app.task('add-up', yearly, async () => {
  let sum = 0;
  for await (const member of app.client.batch().members('JOB_STATE_COMPLETED')) sum += Number(member.result);
  return sum;
});
const period = schema((given: { until?: number }) => ({ until: clock, ...given }));
const exportOrders = app.task('export', { queue, input: period }, ({ until }) => until);
const describe = (context: Context): string =>
  `${context.originId} ${String(context.item)} ${context.position} ${context.upstreamFailures.map(({ name }) => name).join()}`;
const cleanup = app.task('cleanup', (_: void, context) => (currentContext() === context ? describe(context) : ''));

test('options can be read', () => {
  const banner = (options: WorkerOptions): string => (options.queues ?? []).join(', ');
  const since = (filter: JobFilter): number => filter.createdAfterMs ?? 0;
  const states = (filter: JobFilter): readonly JobState[] => filter.states ?? [];
  const start = (options: ScheduleOptions): number => options.startMs ?? 0;
  const runsAt = (options: JobOptions): number => options.runAtMs ?? 0;
  const rule = (options: JobOptions): `DEPENDENCY_RULE_${string}` | undefined => options.when;
  const limits = (options: WorkerOptions): (number | undefined)[] => [options.maxJobs, options.maxMemoryMiB];
  const crons = (options: TaskOptions<void, number>): string[] => [options.cron ?? []].flat();
  assert.deepEqual([banner({ queues: ['a', 'b'] }), since({}), states({}), start({}), runsAt({}), rule({})], ['a, b', 0, [], 0, 0, undefined]);
  assert.deepEqual([limits({ maxJobs: 1 }), crons(yearly), isHandlerProcess], [[1, undefined], ['0 3 1 1 *'], false]);
});

test('a handler accepts a hand-built context', () => {
  const context: Context = {
    jobId: 'j2', originId: 'j1', attempt: 1, failures: 0, fencingToken: 1, task: 't', queue: 'q', schedule: '', tickMs: 0, input: null,
    inputs: {}, upstreamFailures: [], params: {}, step: '', runId: '', item: 7, memberOf: '', position: 3, traceparent: '',
    tracestate: '', signal: new AbortController().signal, progress() {}, log() {}, throwIfStopped() {},
  };
  assert.equal(describe(context), 'j1 7 3 ');
});

test('results and errors can be built by hand', () => {
  const progress: BatchProgress = { total: 2, completed: 1, failed: 1, cancelled: 0 };
  const member = { position: 0, jobId: 'j2', state: 'JOB_STATE_COMPLETED', result: 4 } as Member;
  const job: Pick<Job<number>, 'id' | 'existing' | 'result'> = { id: member.jobId, existing: false, result: async () => progress.total };
  assert.equal(new ResultUnusable({ id: job.id, resultError: 'too large' } as JobInfo).job.id, 'j2');
  assert.equal(new ChronosError('ALREADY_EXISTS', 'taken', '', 409, 'j3').holderId, 'j3');
});

test('run() applies schemas and middleware', async () => {
  events.length = 0;
  assert.equal(await run(app, square.request(3)), 9);
  assert.equal(await run(app, square.forItem(), { item: 4 }), 16);
  await assert.rejects(run(app, square.request(-1)), Final);
  assert.equal(await run(app, addUp.request(), { results: [1, 2, new Error('boom')] }), 3);
  const upstreamFailures = [{ name: 'load' } as UpstreamFailure];
  assert.equal(await run(app, cleanup.request(), { originId: 'j1', position: 2, upstreamFailures }), 'j1 null 2 load');
  assert.deepEqual(events.slice(0, 2), ['square', 'square']);
});

test('the worker evaluates the default of a time', async () => {
  const [job] = await capture(app, () => exportOrders.submit({}, { delayMs: 3_600_000 }));
  clock += 3_600_000;
  assert.equal(await run(app, job ?? {}), clock);
});

test('a captured batch can be run', async () => {
  const jobs = await capture(app, () => app.client.submitBatch([1, 2, 3].map((n) => square.request(n)), addUp.request()));
  assert.deepEqual([await runBatch(app, jobs), jobs[0]?.limitKey], [14, 'shop']);
});

test('Sentry can be mocked', async () => {
  const monitored = new App();
  const captureException = mock.fn((_: unknown) => '');
  useSentry(monitored, { withIsolationScope: (callback) => callback({ setTags() {} }), captureException, flush: async () => true });
  const failing = monitored.task('failing', () => assert.fail('boom'));
  await assert.rejects(run(monitored, failing.request()), /boom/);
  assert.equal(captureException.mock.callCount(), 1);
});

let worker: Worker;
before(async () => {
  worker = app.start({ queues: [queue], captureLogs: false, killLeftovers: false, isolate: false, log: () => {} });
  await worker.ready();
});
after(() => worker.stop());

test('batches run on a cluster', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  const batch = await client.submitBatch([square.request(2), square.request(3)], addUp.request());
  assert.equal((await batch.callback.result(wait)).toFixed(), '13');
  const results: number[] = [];
  for await (const result of client.batch(batch.id).results<number>(wait)) results.push(result);
  assert.deepEqual([results, await batch.progress()], [[4, 9], { total: 2, completed: 2, failed: 0, cancelled: 0 }]);
  const [[first], [second]] = [await client.submitMany([square.request(4)]), await client.submitMany([square.request(4)])];
  assert.deepEqual([second?.id, second?.existing], [first?.id, true]);
  client.close();
});

test('declared schedules run on a cluster', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  app.schedule(queue, '@manual', [{ name: 'list', job: numbers.request() }, { name: 'each', forEach: 'list', job: square.forItem() }]);
  assert.deepEqual((await app.syncSchedules()).created, [queue, `${queue}.add-up`]);
  const info = await (await client.trigger(queue)).wait(wait);
  assert.deepEqual([info.state, info.steps[0]?.result], ['JOB_STATE_COMPLETED', [1, 2]]);
  client.close();
});
