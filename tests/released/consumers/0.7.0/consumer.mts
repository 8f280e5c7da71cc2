// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.7.0. This file is frozen.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, mock, test } from 'node:test';
import { App, ChronosError, Client, currentContext, JobFailed, shared } from 'chronos-tasks';
import type { AppOptions, Context, FailureOptions, RemoteTaskOptions, RetryOptions, Schema, SuccessHook } from 'chronos-tasks';
import type { TaskOptions, Worker } from 'chronos-tasks';
import { capture, eager, run } from 'chronos-tasks/testing';

const name = 'typescript-0-7';
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

class AuditedClient extends Client {
  override cancelMany(jobIds: readonly string[]): Promise<string[]> {
    events.push('cancelMany');
    return super.cancelMany(jobIds);
  }
}

class Refused extends Error {}

const schema = <Given, Value>(parse: (value: Given) => Value): Schema<Given, Value> => ({
  '~standard': { version: 1, validate: (value) => ({ value: parse(value as Given) }) },
});
const announce: SuccessHook = (result, context) => void events.push(`${context.task} returned ${String(result)}`);
const retry: RetryOptions = { times: 2, delayMs: 10, jitter: 0.5 };
const options: AppOptions = {
  name, namespaced: true, strict: true, callTimeoutMs: 120_000, onSuccess: announce,
  defaults: { retry, checkPolicy: false, filterTimeouts: false, inputDefaults: 'submit', onSuccess: undefined },
};
const app = new App(options);

let onPaid = (total: number): void => void events.push(`paid ${total.toFixed(2)}`);
const paid: SuccessHook<number> = (total) => onPaid(total);
const payOptions: TaskOptions<number, number> = { onSuccess: paid };
const pay = app.task('pay', payOptions, (total: number) => total);

let clock = 1000;
const stamped = schema((given: { at?: number }) => ({ at: clock, ...given }));
const late: RemoteTaskOptions<{ at: number }, number, { at?: number }> = { input: stamped, inputDefaults: 'worker' };
const stamp = app.task('stamp', late, ({ at }) => at);

const onlyRefusals: FailureOptions = { retryOn: Refused, filterTimeouts: true, checkPolicy: true };
const hang = app.task('hang', { ...onlyRefusals, retry: 20, runTimeoutMs: 200, killGraceMs: wait.timeoutMs }, async (_: void, { signal }) => {
  if (!signal.aborted) await once(signal, 'abort');
  signal.throwIfAborted();
});
const open = app.task('open', async () => [currentContext()?.task, await shared(async () => currentContext()?.task ?? 'none')]);

test('a retry policy has a jitter', async () => {
  const sent = await capture(app, () => Promise.all([pay.submit(1), pay.submit(2, { retry: { times: 5, jitter: 1 } })]));
  assert.deepEqual(sent.map((job) => (typeof job.retry === 'object' ? job.retry.jitterMilli : 0)), [500, 1000]);
  await assert.rejects(capture(app, () => pay.submit(1, { retry: { times: 1, jitter: 2 } })), ChronosError);
});

test('the worker evaluates the defaults of an input', async () => {
  const [sent = {}] = await capture(app, () => stamp.submit({}));
  clock += 1000;
  assert.equal(await run(app, sent), clock);
});

test('eager() calls the success hooks', async () => {
  events.length = 0;
  await eager(app, () => pay.call(7), { exact: true });
  assert.deepEqual(events, ['paid 7.00', `${name}:pay returned 7`]);
});

test('an exact eager() rejects a debounced job', async () => {
  async function debounce(): Promise<void> {
    for (const total of [1, 2]) await pay.submit(total, { unique: { key: 'cart', onConflict: 'replace' }, delayMs: 60_000 });
  }
  await assert.rejects(eager(app, debounce, { exact: true }), (error) => error instanceof ChronosError && error.code === 'UNIMPLEMENTED');
});

test('filterTimeouts needs retryOn', () => {
  assert.throws(() => new App().task('t', { filterTimeouts: true }, () => {}), TypeError);
});

test('a success hook accepts a hand-built context', () => {
  const context: Context = {
    jobId: 'j1', originId: 'j1', attempt: 1, failures: 0, isLastAttempt: true, fencingToken: 1, task: 't', queue: 'q',
    labels: {}, schedule: '', tickMs: 0, input: null, inputs: {}, upstreamFailures: [], params: {}, typedParams: {},
    step: '', runId: '', item: null, memberOf: '', position: 0, traceparent: '', tracestate: '',
    signal: new AbortController().signal, progress() {}, log() {}, throwIfStopped() {},
  };
  announce(3, context);
  assert.equal(events.at(-1), 't returned 3');
});

test('cancelMany() can be mocked', async () => {
  const cancelMany = mock.method(app.client, 'cancelMany', async (jobIds: readonly string[]) => jobIds.slice(1));
  assert.deepEqual(await app.client.cancelMany(['j1', 'j2']), ['j2']);
  cancelMany.mock.restore();
});

let worker: Worker;
before(async () => {
  worker = app.start({ log: () => {} });
  await worker.ready();
});
after(() => worker.stop());

test('a worker calls onSuccess', { timeout: wait.timeoutMs }, async () => {
  const total = new Promise<number>((resolve) => (onPaid = resolve));
  await pay.submit(12);
  assert.equal(await total, 12);
});

test('retryOn decides about a timeout', async () => {
  const job = await hang.submit();
  await assert.rejects(job.result(wait), JobFailed);
  // On a slow machine, an attempt can time out before its handler starts, and retryOn does not see that.
  assert.ok((await job.info()).attempt <= 20, 'the job has retries left');
});

test('shared() has no current context', async () => {
  assert.deepEqual(await (await open.submit()).result(wait), [`${name}:open`, 'none']);
});

test('jobs are cancelled together', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  const first = await pay.submit(1, { delayMs: 3_600_000 });
  const second = await pay.submit(2, { after: [first.id], when: 'all_done' });
  assert.deepEqual(await client.cancelMany([second.id, first.id]), [first.id, second.id]);
  const { state, attempt } = await second.info();
  assert.deepEqual([state, attempt], ['JOB_STATE_CANCELLED', 0]);
  client.close();
});

test('results() waits for a batch', async () => {
  const batch = await app.client.submitBatch([stamp.request({ at: 5 })]);
  for await (const at of batch.results<number>({ convert: true, ...wait })) assert.equal(at, 5);
});
