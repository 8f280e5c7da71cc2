// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.9.0. This file is frozen.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { App, Outbox, Stopped } from 'chronos-tasks';
import type { AppOptions, JobRequest, OutboxConnection, OutboxOptions, OutboxRelay, RelayConnection } from 'chronos-tasks';
import type { RelayFactory, RelayOptions, TaskOptions, Worker, WorkerOptions } from 'chronos-tasks';
import { eager, Interrupted, run } from 'chronos-tasks/testing';

const name = 'typescript-0-9';
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

class AuditedOutbox extends Outbox {
  constructor(app: App, options: OutboxOptions = { table: 'shop.outbox' }) {
    super(app, options);
  }

  override submit(connection: OutboxConnection, ...jobs: JobRequest[]): Promise<void> {
    events.push(`submit ${jobs.length}`);
    return super.submit(connection, ...jobs);
  }

  override relayInWorker(create: RelayFactory): void {
    super.relayInWorker(create);
  }

  override startRelay(create: RelayFactory, options?: RelayOptions): OutboxRelay {
    return super.startRelay(create, options);
  }

  override relayOnce(connection: OutboxConnection): Promise<void> {
    return super.relayOnce(connection);
  }
}

const options: AppOptions = { name, edition: 2, callTimeoutMs: 120_000, defaults: { resumable: true } };
const app = new App(options);

const order = app.task('order', async (total: number, { stage }) => {
  try {
    const price = await stage('quote', () => {
      events.push('ask');
      return total - 1;
    });
    return await stage('book', async () => `booked for ${price}`);
  } catch (error) {
    if (error instanceof Stopped) events.push('stopped');
    throw error;
  } finally {
    events.push('unlock');
  }
});
const plain: TaskOptions<void, string> = { resumable: false };
const deploy = app.task('deploy', plain, () => 'deployed');

app.schedule('optional', '@manual', [
  { name: 'gate', job: { approval: { prompt: 'Deploy?', onReject: 'skip' } } },
  { name: 'deploy', job: deploy.request(), after: ['gate'] },
], { overlap: 'replace_waiting' });

test('an interruption runs the cleanup', async () => {
  events.length = 0;
  const error: unknown = await run(app, order.request(7), { interruptAfter: 'quote' }).catch((thrown: unknown) => thrown);
  assert.ok(error instanceof Interrupted);
  assert.deepEqual(error.checkpoint.stages, [{ name: 'quote', result: 6 }]);
  assert.equal(await run(app, order.request(7), { checkpoint: error.checkpoint }), 'booked for 6');
  assert.deepEqual(events, ['ask', 'stopped', 'unlock', 'unlock']);
});

test('the last stage is not interrupted', async () => {
  const [job] = await eager(app, () => order.call(7), { interrupt: true });
  assert.equal(job?.attempt, 2);
});

test('an outbox accepts a hand-built connection', async () => {
  events.length = 0;
  const broken: OutboxConnection = { query: (_: string, __: string[]) => Promise.reject(new Error('no database')) };
  const outbox = new AuditedOutbox(app);
  await assert.rejects(outbox.submit(broken, order.request(7), deploy.request()), /no database/);
  await assert.rejects(outbox.relayOnce(broken), /no database/);
  assert.deepEqual(events, ['submit 2']);
});

test('a relay logs a failed connection, and stops', async () => {
  const connection: RelayConnection = {
    connect: () => Promise.reject(new Error('no database')),
    query: () => Promise.resolve({ rows: [] }),
    end: () => Promise.resolve(),
    on() {},
  };
  let relay: OutboxRelay | undefined;
  const message = await new Promise<string>((log) => {
    relay = new AuditedOutbox(app).startRelay(() => connection, { log });
  });
  assert.match(message, /no database/);
  await relay?.stop();
});

let worker: Worker;
before(async () => {
  const prefetching: WorkerOptions = { log: () => {}, prefetchMs: 200 };
  await app.syncSchedules();
  worker = app.start(prefetching);
  await worker.ready();
});
after(() => worker.stop());

test('a worker runs a resumable task', async () => {
  const job = await order.submit(7);
  assert.equal(await job.result(wait), 'booked for 6');
  const { runningStage } = await job.info();
  const running: string | undefined = runningStage?.name;
  assert.equal(running, undefined);
});

test('a second person needs authentication', async () => {
  const stored = app.client.schedule('guarded', '@manual', [
    { name: 'gate', job: { approval: { prompt: 'Deploy?', secondPerson: true, onReject: 'fail' } } },
    { name: 'deploy', job: deploy.request(), after: ['gate'] },
  ]);
  await assert.rejects(stored, { code: 'FAILED_PRECONDITION' });
});

test('a rejection can skip the later steps', async () => {
  const started = await app.client.trigger('optional');
  assert.equal((await started.reject()).onReject, 'REJECT_POLICY_SKIP');
  assert.equal((await started.wait(wait)).state, 'JOB_STATE_CANCELLED');
});
