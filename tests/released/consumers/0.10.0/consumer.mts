// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.10.0. This file is frozen.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { App, ChronosError, Client, isHandlerProcess } from 'chronos-tasks';
import type { JobWaitOptions, PauseOptions, Run, Schedule, ScheduleChanges, ScheduleFilter } from 'chronos-tasks';
import type { ScheduleRequest, SyncOptions, TriggerOptions, Worker } from 'chronos-tasks';
import { eager } from 'chronos-tasks/testing';

const name = 'typescript-0-10';
const options = { callTimeoutMs: 120_000 };
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

class AuditedClient extends Client {
  override scheduleMany(requests: Iterable<ScheduleRequest>): Promise<ScheduleChanges> {
    events.push('store');
    return super.scheduleMany(requests);
  }

  override getSchedule(schedule: string): Promise<Schedule | undefined> {
    return super.getSchedule(schedule);
  }

  override schedules(filter?: ScheduleFilter): AsyncGenerator<Schedule, void, undefined> {
    return super.schedules(filter);
  }

  override nextRuns(schedule: string, count?: number): Promise<Date[]> {
    return super.nextRuns(schedule, count);
  }

  override pauseSchedule(schedule: string, pause?: PauseOptions): Promise<void> {
    events.push(`pause ${pause?.reason}`);
    return super.pauseSchedule(schedule, pause);
  }

  override resumeSchedule(schedule: string): Promise<void> {
    events.push('resume');
    return super.resumeSchedule(schedule);
  }

  override trigger(schedule: string, params?: Record<string, string>, trigger?: TriggerOptions): Promise<Run> {
    return super.trigger(schedule, params, trigger);
  }
}

class AuditedApp extends App {
  override syncSchedules(sync?: SyncOptions): Promise<ScheduleChanges> {
    events.push('synchronize');
    return super.syncSchedules(sync);
  }
}

const app = new AuditedApp(name, options);
const price = app.task('price', (count: number) => 3 * count);
const total = app.task('total', async () => (await collect(app.client.batch().results<number>())).reduce((a, b) => a + b));
const quote = app.task('quote', (count: number) => price.submit(count));
const invoice = app.task('invoice', (counts: number[]) => app.client.submitBatch(counts.map((n) => price.request(n)), total.request()));

app.schedule('steps', '@manual', [
  { name: 'first', job: price.request(1) },
  { name: 'second', job: price.request(2), after: ['first'] },
]);

let worker: Worker;
before(async () => {
  assert.equal(isHandlerProcess, false);
  await app.syncSchedules();
  worker = app.start({ log: () => {} });
  await worker.ready();
});
after(() => worker.stop());

test('a parent has the result of its child', async () => {
  await eager(app, async () => {
    const unit: number = await quote.call(2);
    assert.deepEqual([unit, await invoice.call([1, 2])], [6, 9]);
  });
});

test('a job names its relatives', async () => {
  const parent = await quote.submit(2);
  assert.equal(await parent.result(wait), 6);
  const children = await collect(app.client.jobs({ parentId: parent.id }));
  assert.deepEqual(children.map((child) => [child.parentId, child.id]), [[parent.id, (await parent.info()).childId]]);
});

test('the id of a run can mean its first step', async () => {
  const run = await app.client.trigger('steps', {}, { runDependents: false });
  const first: JobWaitOptions = { ...wait, firstStep: true };
  assert.equal(await app.client.job(run.id).result(first), 3);
  assert.equal((await run.wait(wait)).steps[1]?.result, 6);
});

test('each customer has a schedule', async () => {
  events.length = 0;
  const [client, ada] = [new AuditedClient(options), 'typescript-customer-ada'];
  const requests: ScheduleRequest[] = [{ name: ada, cron: '0 8 1 1 *', job: { shell: 'true' }, timeZone: 'Europe/London' }];
  assert.deepEqual((await client.scheduleMany(requests)).created, [ada]);
  assert.deepEqual((await client.scheduleMany(requests)).updated, []);
  assert.deepEqual((await client.nextRuns(ada, 2)).map((at) => at.getUTCHours()), [8, 8]);
  await client.pauseSchedule(ada, { untilMs: new Date('2190-01-01'), reason: 'unpaid' });
  const paused = await collect(client.schedules({ prefix: 'typescript-customer-', onlyPaused: true }));
  assert.deepEqual(paused.map(({ spec, pauseReason }) => [spec.name, pauseReason]), [[ada, 'unpaid']]);
  await client.resumeSchedule(ada);
  await client.deleteSchedule(ada);
  assert.equal(await client.getSchedule(ada), undefined);
  assert.deepEqual(events, ['store', 'store', 'pause unpaid', 'resume']);
});

test('deleting all schedules needs a confirmation', async () => {
  const [earlier, later] = [new AuditedApp(`${name}-other`, options), new AuditedApp(`${name}-other`, options)];
  earlier.schedule('report', '@manual', { shell: 'true' });
  await earlier.syncSchedules();
  await assert.rejects(later.syncSchedules(), ChronosError);
  assert.deepEqual((await later.syncSchedules({ pruneWholeSource: true })).deleted, [`${name}-other.report`]);
});
