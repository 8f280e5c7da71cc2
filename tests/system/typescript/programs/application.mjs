// Tests the options of an app and its tasks, and the test helpers, against the cluster in CHRONOS_ADDRESS.
import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Client, Final, JobFailed, RetryAfter, Snooze } from 'chronos-tasks';
import { capture, eager, run } from 'chronos-tasks/testing';
import { cli, until, withApp } from './support.mjs';

const ANY = { '~standard': { version: 1, vendor: 'test', validate: async (value) => ({ value }) } };
const QUICKLY = { times: 2, delayMs: 1 };
const inputsOf = (jobs) => jobs.map((job) => job.task.input);
const warnings = [];
process.on('warning', ({ message }) => warnings.push(message));
const warned = (pattern) => until(() => warnings.some((message) => pattern.test(message)));

withApp('namespaced apps share neither tasks, keys nor queues', async ({ queue }) => {
  assert.throws(() => new App({ namespaced: true }), /needs a name/);
  assert.throws(() => new App({ namespaced: false, defaults: { unique: { key: 'k' } } }), /cannot apply to all tasks/);
  assert.equal(new App('shop').task('shop:a', () => {}).name, 'shop:a');
  const names = [`${queue}-shop`, `${queue}-blog`];
  const apps = names.map((name) => new App(name));
  const tasks = apps.map((app, i) => app.task('clear', () => names[i]));
  const jobs = await Promise.all(tasks.map((task) => task.submit(null, { unique: { key: 'k' }, idempotencyKey: 'i' })));
  assert.throws(() => new App('shop.eu'), /a dot/);
  assert.throws(() => apps[0].schedule('digest:7', '@manual', { noop: {} }), /runs no task of that app/);
  await assert.rejects(apps[0].client.schedule('digest:7', '@manual', tasks[0].request()), /runs no task of that app/);
  await apps[0].client.schedule(`${names[1]}:7`, '@manual', tasks[1].request());
  const { spec } = await jobs[0].info();
  assert.deepEqual([spec.task.name, spec.unique.key, spec.queue], [`${names[0]}:clear`, `${names[0]}:k`, names[0]]);
  const batches = await Promise.all(apps.map((app) => app.client.submitBatch([], undefined, { idempotencyKey: 'b' })));
  assert.notEqual(batches[0].id, batches[1].id);
  await apps[0].client.schedule(queue, '@manual', { noop: {} }, { overlap: 'allow' });
  const runs = await Promise.all(apps.map((app) => app.client.trigger(`${names[0]}:${queue}`, {}, { idempotencyKey: 't' })));
  assert.notEqual(runs[0].id, runs[1].id);
  assert.equal((await runs[0].wait()).steps[0].state, 'JOB_STATE_COMPLETED');
  jobs.push(await new App({ namespaced: false }).remoteTask(`${names[1]}:clear`).submit());
  const workers = apps.map((app, i) => app.start(i === 0 ? {} : { queues: { [names[1]]: 1 } }));
  try {
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [names[0], names[1], names[1]]);
    const id = await workers[0].ready();
    assert.equal(cli('cluster', 'status').workers.find((worker) => worker.id === id).labels['chronos.app'], names[0]);
  } finally {
    await Promise.all(workers.map((worker) => worker.stop()));
  }
});

withApp('an app whose namespace has changed cannot leave a schedule under both names', async ({ queue }) => {
  const [plain, moved, other] = [['a', false], ['a', true], ['b', true]].map(([name, namespaced]) => {
    const app = new App(`${queue}-${name}`, { namespaced });
    const request = app.task(`${queue}-day`, () => {}).request();
    app.schedule(`${queue}-0`, '@manual', request);
    const set = (n) => app.client.schedule(`${queue}-${n}`, '@manual', request);
    return { app, set, drop: (n) => app.client.deleteSchedule(`${queue}-${n}`) };
  });
  const short = (name) => name.replaceAll(`${queue}-`, '');
  const names = () => cli('schedule', 'list').schedules.map(({ spec }) => spec.name).filter((name) => name.includes(queue)).map(short).sort();
  const remedyOf = (call) => call.then(assert.fail, ({ code, message }) => code === 'FAILED_PRECONDITION' && /"chronos (.*?)"/.exec(message)[1]);
  await plain.app.syncSchedules();
  await plain.set(1);
  cli('schedule', 'pause', `${queue}-1`);
  const remedies = await Promise.all([moved.app.syncSchedules(), moved.app.syncSchedules({ dryRun: true }), moved.set(1), moved.drop(1)].map(remedyOf));
  assert.deepEqual(remedies.map(short), [0, 0, 1, 1].map((n) => `schedule rename ${n} a.${n}`));
  assert.deepEqual(names(), ['0', '1']);
  await other.app.syncSchedules();
  await other.set(`b:${queue}-1`);
  assert.deepEqual(names(), ['0', '1', 'b.0', 'b.1']);
  await assert.rejects(moved.app.client.trigger(`${queue}-1`), { code: 'NOT_FOUND' });
  for (const remedy of new Set(remedies)) cli(...remedy.split(' '));
  assert.deepEqual(await moved.app.syncSchedules(), { created: [], updated: [`${queue}-a.${queue}-0`], deleted: [] });
  assert.equal((await moved.set(1)).paused, true);
  const { client } = moved.app;
  for (const [name, expected] of [[`${queue}-0`, 'a.0'], [`:${queue}-b.${queue}-1`, 'b.1']]) {
    assert.equal(short((await client.job((await client.trigger(name)).id).info()).schedule), expected);
  }
  const reverse = await Promise.all([plain.app.syncSchedules(), plain.set(1)].map(remedyOf));
  assert.deepEqual(reverse.map(short), [0, 1].map((n) => `schedule rename a.${n} ${n}`));
  assert.deepEqual(names(), ['a.0', 'a.1', 'b.0', 'b.1']);
});

withApp('a repeated batch with another callback fails', async ({ app, queue, task }) => {
  const report = task('report', () => {});
  const plan = task('plan', async (n) => (await app.client.submitBatch([report.request()], report.request(n), { name: queue })).id);
  assert.equal(await run(app, plan.request(1)), await run(app, plan.request(1)));
  await assert.rejects(run(app, plan.request(2)), /another callback.*generated values/);
  const submit = (name) => new Client().submitBatch([], { noop: {}, name }, { idempotencyKey: queue });
  const { id } = await submit('a');
  await assert.rejects(submit('b'), { code: 'ALREADY_EXISTS', existingJobId: id, message: /another callback/ });
});

withApp('a submit fails if a job of another task holds its key', async ({ queue, remote }) => {
  const unique = { key: queue };
  const { id } = await remote('welcome').submit(null, { unique });
  await assert.rejects(remote('contact').submit(null, { unique }), { code: 'ALREADY_EXISTS', holderId: id });
});

withApp("a synchronization protects another program's schedules, and a dry run lists only changes", async ({ app, queue, task }) => {
  const purge = task('purge', () => 1, { cron: '0 3 1 1 *', retry: 2, labels: { a_b: '1' } });
  app.schedule(queue, '@manual', [{ name: 'a', job: purge.request(0) }], { overlap: 'allow', params: [{ name: 'N', type: 'integer' }] });
  await app.syncSchedules();
  assert.deepEqual((await app.syncSchedules({ dryRun: true })).updated, []);
  cli('schedule', 'update', `${queue}.purge`, '--timeout', '1m');
  assert.deepEqual((await app.syncSchedules({ dryRun: true })).updated, [`${queue}.purge`]);
  await assert.rejects(new App({ namespaced: false, name: queue }).syncSchedules({ dryRun: true }), /pruneWholeSource: true/);
  await app.client.schedule(`${queue}.x`, '@manual', { noop: {} }, { labels: { 'chronos.app': queue, 'chronos.program': 'billing' } });
  await assert.rejects(app.syncSchedules(), /\(billing\).*give each its own/s);
});

test('a nested option inherits the omitted fields, also if the app is not strict', async () => {
  for (const [strict, onConflict] of [[true, 'replace'], [false, 'wait'], [false, 'replace']]) {
    const app = new App({ namespaced: false, strict, defaults: { labels: { a: '1' }, retry: { factor: 3 } } });
    const task = app.task('nested', { unique: { onConflict }, labels: { b: '1' }, retry: 5 }, () => {});
    const { unique, labels, retry } = task.request(null, { unique: { key: 'k' }, retry: { delayMs: 1 } });
    assert.deepEqual([unique.onConflict, labels], [onConflict, { a: '1', b: '1' }]);
    assert.deepEqual(retry, { times: 5, factor: 3, delayMs: 1 });
    const cleared = task.request(null, { labels: {}, retry: 0 });
    assert.deepEqual([cleared.labels, cleared.retry], [{}, 0]);
    const timed = new App({ namespaced: false, strict, defaults: { delayMs: 9, retry: { maxDelayMs: 5 } } }).remoteTask('timed', { runAtMs: 7, retry: { delayMs: 6 } });
    assert.deepEqual([timed.request().delayMs, timed.request().retry], [undefined, { delayMs: 6 }]);
    assert.deepEqual([1, 0].map((delayMs) => timed.request(null, { delayMs }).runAtMs), [undefined, undefined]);
  }
});

test('a request is a snapshot of its input and its options', async () => {
  class Row {
    #n = 0;
    set = (n) => (this.#n = n);
    toJSON() {
      return this.#n;
    }
  }
  for (const [input, hasMiddleware] of [[undefined, false], [ANY, false], [undefined, true]]) {
    const app = new App('shop', { strict: false });
    if (hasMiddleware) app.aroundSubmit(async (_, next) => (await null, next()));
    const task = app.task('task', { input }, () => {});
    const [value, labels] = [{ list: [0], at: new Date(0), row: new Row() }, { n: '' }];
    const set = (n) => (value.at.setTime((value.list[0] = value.row.set(n))), (labels.n = `${n}`), value);
    function* reused(...numbers) {
      for (const n of numbers) yield set(n);
    }
    const jobs = await capture(app, async () => {
      await app.client.submitMany([0, 1].map((n) => task.request(set(n), { labels })));
      await task.submitMany(reused(2, 3), { labels });
      await Promise.all([4, 5].map((n) => task.submit(set(n), { labels })));
    });
    assert.deepEqual(jobs.map((job) => [job.task.input, job.labels]),
      [0, 1, 2, 3, 4, 5].map((n) => [{ list: [n], at: new Date(n).toJSON(), row: n }, { n: `${n}` }]));
  }
});

test('middleware can change an input that is an instance', async () => {
  const app = new App('shop', { strict: false });
  app.aroundSubmit(([{ task }], next) => ((task.input.tenant = 't'), next()));
  const task = app.task('task', () => {});
  assert.deepEqual(inputsOf(await capture(app, () => task.submit(new (class Order {})()))), [{ tenant: 't' }]);
});

withApp('options accept plain names, dates and computed delays', async ({ app, queue, task }) => {
  const one = task('one', () => 1);
  const specOf = async (options) => (await (await one.submit({ when: 'all_done', aMs: 0.5 }, options)).info()).spec;
  const runAt = new Date(Date.now() + 86_400_000);
  const spec = await specOf({ runAt, unique: { key: queue, onConflict: 'replace' }, retry: { times: 1, factor: 1.5, delayMs: 0.2 } });
  assert.deepEqual([spec.runAtMs, spec.unique.onConflict, spec.retry.factorMilli, spec.retry.delayMs, spec.task.input],
    [runAt.getTime(), 'UNIQUE_CONFLICT_REPLACE', 1500, 1, { when: 'all_done', aMs: 0.5 }]);
  assert.deepEqual([(await specOf({ delayMs: 1.5 })).delayMs, (await specOf({ delayMs: -5 })).delayMs], [2, 0]);
  await assert.rejects(specOf({ runTimeoutMs: -0.5 }), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(specOf({ runAt: new Date('') }), /must be a finite number/);
  await assert.rejects(specOf({ retry: { factor: 2, factorMilli: 2000 } }), /both factor and factorMilli/);
  assert.ok((await app.client.jobs({ queue, states: ['pending'], createdBeforeMs: runAt }).next()).value);
  assert.deepEqual([new Snooze(-5).delayMs, new RetryAfter(new Date(0)).delayMs, new Snooze(runAt).delayMs > 0], [0, 0, true]);
});

withApp('the context has the labels, the last attempt and typed parameters', async ({ app, queue, task, start }) => {
  const seen = [];
  const fail = task('fail', (_, { labels, isLastAttempt }) => (seen.push([labels, isLastAttempt]), JSON.parse('{')));
  const read = task('read', (_, { typedParams }) => typedParams);
  start();
  const labels = { order_id: '7' };
  await assert.rejects(fail.call(null, { labels, retry: QUICKLY }), JobFailed);
  await assert.rejects(fail.call(null, { retry: { times: 9, delayMs: 7_200_000 }, totalTimeoutMs: 3_600_000 }), JobFailed);
  assert.deepEqual(seen, [[labels, false], [labels, false], [labels, true], [{}, true]]);
  const values = { dry_run: false, id: 2n ** 62n + 1n, count: 3, day: '2028-02-29', text: 'true', none: null };
  const types = ['boolean', 'integer', 'integer', 'date', 'string', 'integer'];
  await app.client.schedule(queue, '@manual', read.request(), { params: Object.keys(values).map((name, i) => ({ name, type: types[i] })) });
  const { none: _, ...given } = values;
  assert.deepEqual(await app.client.job((await app.client.trigger(queue, given)).id).result(), values);
});

withApp('retryOn selects the errors to retry, and onFailure follows the final one', async ({ queue }) => {
  const calls = [];
  const hook = (owner) => (error, { input, attempt }) => void calls.push(`${owner} ${input} ${error.name} ${attempt}`);
  const app = new App({ namespaced: false, defaults: { queue, retry: QUICKLY, retryOn: [RangeError] }, onFailure: hook('app') });
  const errors = { range: new RangeError(), type: new TypeError(), final: new Final(), after: new RetryAfter(1) };
  const handler = (kind, { signal }) => (errors[kind] ? Promise.reject(errors[kind]) : once(signal, 'abort'));
  const byClass = app.task('byClass', { onFailure: () => JSON.parse('{') }, handler);
  const byTest = app.task('byTest', { retryOn: (error) => error === errors.type, onFailure: hook('task') }, handler);
  const logs = [];
  const worker = app.start({ queues: [queue], log: (message) => logs.push(message) });
  try {
    for (const kind of Object.keys(errors)) await assert.rejects(byClass.call(kind), JobFailed);
    await assert.rejects(byTest.call('type'), JobFailed);
    await assert.rejects(byTest.call('slow', { runTimeoutMs: 1, retry: 0 }), JobFailed);
    const job = await byTest.submit('cancelled', { retry: 0 });
    await until(async () => (await job.info()).state === 'JOB_STATE_RUNNING');
    await job.cancel().then(() => job.wait());
  } finally {
    await worker.stop();
  }
  assert.deepEqual(calls, ['app range RangeError 3', 'app type TypeError 1', 'app final Final 1', 'app after RetryAfter 3',
    'task type TypeError 3', 'app type TypeError 3', 'task slow Stopped 1', 'app slow Stopped 1']);
  assert.match(logs.join(), /onFailure failed for task byClass/);
});

withApp('onFailure follows a total timeout, and a slow one does not hide the error', async ({ task, start }) => {
  const calls = [];
  const onFailure = (error, { signal }) => sleep(error instanceof RangeError ? 1500 : 0, null, error.cause ? {} : { signal })
    .then(() => calls.push(error.name));
  const work = task('work', (fails, { signal }) => (fails ? Promise.reject(new RangeError('real')) : once(signal, 'abort')), { onFailure });
  assert.throws(() => task('async', () => {}, { retryOn: async () => false }), /synchronous/);
  await start().ready();
  await Promise.all([assert.rejects(work.call(true, { runTimeoutMs: 1000 }), /RangeError: real/),
    assert.rejects(work.call(false, { totalTimeoutMs: 2000 }), /total_timeout/)]);
  assert.deepEqual(calls.sort(), ['RangeError', 'Stopped']);
});

withApp('each queue has its own concurrency, and the hooks run once', async ({ app, queue, task, start }) => {
  const [running, hooks, limits] = [{}, [], { [queue]: 1, [`${queue}-b`]: 3 }];
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const hold = task('hold', (_, context) => ((running[context.queue] = (running[context.queue] ?? 0) + 1), released));
  app.onProcessStart(() => hooks.push('start'));
  app.onProcessExit(() => hooks.push('exit'));
  assert.throws(() => start({ queues: limits, concurrency: 2 }), /remove concurrency/);
  assert.throws(() => start({ queues: new Set([queue]) }), /an array or a plain object/);
  assert.throws(() => start({ queues: { a: 1, '*': 2 } }), /two limits for the queue a/);
  const jobs = await app.client.submitMany(Object.keys(limits).flatMap((name) => Array(5).fill(hold.request(null, { queue: name }))));
  const worker = start({ queues: limits });
  await until(() => Object.keys(limits).every((name) => running[name] >= limits[name]));
  await jobs[0].info();
  assert.deepEqual(running, limits);
  release();
  await Promise.all(jobs.map((job) => job.result()));
  await worker.stop();
  assert.deepEqual(hooks, ['start', 'exit']);
});

withApp('a repeated batch with other members fails its task', async ({ queue }) => {
  const plan = (options, names) => {
    const app = new App({ namespaced: false, ...options });
    const submit = () => app.client.submitBatch(names.map((name) => ({ task: { name }, queue })), undefined, { name: queue });
    return run(app, app.task('plan', async () => (await submit()).id).request());
  };
  const id = await plan({ strict: false }, ['a']);
  assert.equal(await plan({}, ['a']), id);
  for (const names of [['b'], ['a', 'b'], ['not a name']]) {
    await assert.rejects(plan({ strict: false }, names), new RegExp(`batch ${id} with other members`));
  }
  await assert.rejects(plan({}, ['b']), Final);
});

test('a batch stops reading its members at the limit', async () => {
  function* endless() {
    for (;;) yield { noop: {} };
  }
  await assert.rejects(new App({ namespaced: false }).client.submitBatch(endless()), /at most 100,000/);
});

test('captures are separate, wait for their submits, and check options', async () => {
  const app = new App({ namespaced: false, address: '127.0.0.1:1', callTimeoutMs: 1 });
  const mail = app.task('mail', { input: ANY }, () => {});
  const fromServer = AsyncResource.bind((input) => mail.submit(input));
  assert.deepEqual(inputsOf(await capture(app, () => void mail.submit('not awaited'))), ['not awaited']);
  assert.deepEqual(inputsOf(await capture(app, () => fromServer('server'))), ['server']);
  assert.equal((await capture(app, () => mail.submit(1, { after: ['job-1'], afterRun: ['run-1'] }))).length, 1);
  let late;
  const first = capture(app, async () => {
    late = AsyncResource.bind(() => mail.submit('late'));
    await null;
    await assert.rejects(fromServer('ambiguous'), /belongs to none of them/);
    await mail.submit('first');
  });
  const second = capture(app, () => first.then(late).then(() => mail.submit('second')));
  assert.deepEqual([inputsOf(await second), inputsOf(await first)], [['second'], ['first', 'late']]);
  await warned(/submitted after its capture\(\) had returned/);
  for (const options of [{ limitKey: 7 }, { labels: { order: 7 } }, { queue: 'a b' }, { attempts: 3 }, { when: 'all_done' }]) {
    const message = new RegExp(`^spec.${Object.keys(options)}`);
    await assert.rejects(capture(app, () => mail.submit(1, options)), { code: 'INVALID_ARGUMENT', message });
  }
});

test('eager() runs jobs with their retries, hooks and dependencies', async () => {
  const failed = [];
  const app = new App({ namespaced: false, address: '127.0.0.1:1', callTimeoutMs: 1, onFailure: (_, { input }) => failed.push(input) });
  const flaky = app.task('flaky', { retry: 2, delayMs: 86_400_000 }, (needed, { attempt, failures }) => {
    if (attempt === 1) throw new Snooze(86_400_000);
    return failures < needed ? JSON.parse('{') : attempt;
  });
  const parent = app.task('parent', (n) => flaky.call(n));
  const report = app.task('report', (_, { inputs, upstreamFailures }) => [Object.values(inputs), upstreamFailures.length]);
  const again = app.task('again', { unique: { key: 'k' } }, async () => (await again.submit()).existing);
  const jobs = await eager(app, async () => {
    assert.equal(await parent.call(2), 4);
    const after = { after: ['#0', '#1'] };
    const [, bad, skipped, last] = await app.client.submitMany(
      [flaky.request(0), flaky.request(3), report.request(null, after), report.request(null, { ...after, when: 'all_done' })]);
    await assert.rejects(bad.result(), (error) => error instanceof JobFailed && /SyntaxError/.test(error.job.outputText));
    assert.deepEqual([(await skipped.wait()).state, await last.result(), failed], ['JOB_STATE_CANCELLED', [[2], 1], [3]]);
    assert.equal(await again.call(), true);
    await assert.rejects(app.remoteTask('other').submit(), /other is not one/);
  });
  assert.equal(jobs.length, 7);
  const plan = app.task('plan', { retry: 1 }, async (_, { isLastAttempt }) => {
    await app.client.submitBatch([flaky.request(0)], report.request());
    if (!isLastAttempt) throw new Error('again');
  });
  assert.deepEqual((await eager(app, () => plan.submit())).map(({ spec }) => spec.task.name), ['plan', 'flaky', 'report']);
  await assert.rejects(eager(app, () => flaky.submit(3)), JobFailed);
  const forever = app.task('forever', async () => void (await forever.submit()));
  await assert.rejects(eager(app, () => forever.submit()), /nests at most 100 jobs/);
  assert.equal(await run(app, app.task('last', { retry: 1 }, (_, context) => context.isLastAttempt).request(), { failures: 1 }), true);
});

// The conformance suite covers the decisions.
withApp("an approval is in the app's queue, and no test helper decides it", async ({ queue }) => {
  const steps = [{ name: 'own', job: { approval: {} } }, { name: 'other', job: { approval: {}, queue: 'legal' } }];
  const cases = [[{}, `${queue}-0`], [{ namespaced: false }, 'default'], [{ defaults: { queue, retry: 3 } }, queue]];
  for (const [i, [options, expected]] of cases.entries()) {
    const app = new App(`${queue}-${i}`, options);
    const schedule = `flow-${queue}`;
    app.schedule(schedule, '@manual', steps);
    await app.syncSchedules();
    assert.deepEqual((await app.syncSchedules({ dryRun: true })).updated, []);
    const started = await app.client.trigger(schedule);
    for (const helper of [capture, eager]) {
      const calls = [() => started.approve('own'), () => started.reject('own'), () => app.client.approvals().next(), () => app.client.trigger(schedule)];
      for (const call of calls) await assert.rejects(helper(app, call), new RegExp(`not possible during ${helper.name}`));
      await assert.rejects(helper(app, () => app.client.submit({ approval: {} })), { code: 'INVALID_ARGUMENT', message: /step/ });
    }
    const queues = [];
    for await (const approval of app.client.approvals({ schedule })) queues.push(approval.queue);
    assert.deepEqual(queues, [expected, 'legal']);
    await assert.rejects(started.approve(), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(started.reject('own', { value: 1 }), /value is not an option/);
  }
  const { client } = new App({ namespaced: false });
  await assert.rejects(client.schedule(queue, '@manual', [{ name: 'a', job: { approval: { timeoutMs: 0 } } }]), /must be positive/);
  await assert.rejects(client.schedule(queue, '@manual', [{ name: 'a', approval: {} }]), /write job: \{ approval/);
});

test('a test sets the last completed tick, which is otherwise absent', async () => {
  const app = new App({ namespaced: false });
  const period = app.task('period', (_, { lastCompletedTickMs = 'none', tickMs }) => [lastCompletedTickMs, tickMs]);
  assert.deepEqual(await run(app, period.request(), { lastCompletedTickMs: 1000, tickMs: 2000 }), [1000, 2000]);
  assert.deepEqual(await run(app, period.request()), ['none', 0]);
  await eager(app, async () => assert.deepEqual(await period.call(), ['none', 0]));
});
