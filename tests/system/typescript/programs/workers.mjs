// Tests the options of an app, both kinds of worker, and the test helpers.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { getEventListeners } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Snooze } from 'chronos-tasks';
import { eager, lifespan, run } from 'chronos-tasks/testing';
import { isGone, until, withApp } from './support.mjs';

const ISOLATED = { isolate: true, concurrency: 1 };
const pidsAfter = (word, program) => [...program.output.matchAll(new RegExp(`^${word} (\\d+)`, 'gm'))].map(([, pid]) => Number(pid));

/** Returns true if SIGKILL is pending for a process, which then runs no more code. */
function isKilled(pid) {
  try {
    return (BigInt(`0x${/ShdPnd:\s*(\w+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))[1]}`) & 0x100n) > 0;
  } catch {
    return true;
  }
}

test('an unknown option is rejected', () => {
  const app = new App('shop');
  app.task('valid', { runAt: new Date(), idempotencyKey: 'a', retry: 1, run_timeout_ms: 5, unique: { key: 'a' } }, () => 1);
  assert.throws(() => app.task('a', { isolate: true }, () => 1), /isolate is not an option of task shop:a; pass it to app.run\(\) instead/);
  assert.throws(() => app.remoteTask('a', { retries: 5 }), /retries is not an option of task a; remove it, or correct its name/);
  assert.throws(() => app.task('a', { timeoutMs: 5 }, () => 1), /timeoutMs is not an option .* runTimeoutMs/);
  assert.throws(() => new App('shop', { defaults: { retries: 5 } }), /retries is not an option of an app's defaults/);
  for (const name of ['trackLeftovers', 'abortOnFailure', 'plainNames', 'useBigInt', 'rejectCollections']) {
    assert.throws(() => new App('shop', { [name]: false }), new RegExp(`${name} is not an option of an app; the options are (?!.*edition)`));
  }
  for (const name of ['killLeftovers', 'plainNames']) assert.throws(() => app.start({ [name]: true }), /is not an option of a worker/);
});

test('an app whose names would change is rejected with the remedies', () => {
  for (const args of [[], [{}], [{ address: 'node' }], [{ name: 'shop' }], [{ name: 'shop', edition: undefined, namespaced: undefined }]]) {
    assert.throws(() => new App(...args), /had edition: 2, write new App\('shop'\); .* namespaced: false, .* with chronos-tasks 0.9.0$/);
  }
  assert.throws(() => new App({ name: 'shop', edition: 1 }), /edition 1 has been removed; delete the option edition, add namespaced: false/);
  for (const edition of [0, 3, 1.5, '2', null, true]) assert.throws(() => new App('shop', { edition }), /unknown edition/);
  for (const args of [[{ edition: 2 }], [{ namespaced: true }], ['']]) assert.throws(() => new App(...args), /needs a name/);
  assert.throws(() => new App('shop', { name: 'blog' }), /remove the option name/);
  assert.throws(() => new App({ name: 'shop' }, { namespaced: false }), /must be its name/);
  assert.throws(() => new App('shop', { namespaced: 'no' }), /must be true or false/);
});

const VARIANTS = [
  [['shop'], true, true],
  [['shop', { namespaced: undefined, strict: undefined }], true, true],
  [['shop', { namespaced: false }], false, true],
  [['shop', { strict: false }], true, false],
  [[{ name: 'shop', edition: 2 }], true, true],
  [[{ name: 'shop', edition: 2, namespaced: false }], false, true],
  [[{ name: 'shop', namespaced: true }], true, true],
  [[{ namespaced: false }], false, true],
];
for (const [args, isNamespaced, isStrict] of VARIANTS) {
  test(`the app and the test helpers follow ${JSON.stringify(args)}`, async () => {
    const app = new App(...args);
    const signals = [];
    const echo = app.task('echo', (value, { signal }) => (signals.push(signal), value));
    const fail = app.task('fail', (_, { signal }) => (signals.push(signal), Promise.reject(new Error('status 503'))));
    assert.equal(echo.name, isNamespaced ? 'shop:echo' : 'echo');
    await run(app, echo.request(1));
    await eager(app, () => echo.call(1));
    await assert.rejects(run(app, fail.request()), /503/);
    await assert.rejects(run(app, fail.request(), { signal: new AbortController().signal }), /503/);
    await assert.rejects(eager(app, () => fail.call()), /503/);
    assert.deepEqual(signals.map(({ aborted }) => aborted), [false, false, true, true, true]);
    assert.equal(await eager(app, () => echo.call(new Date())).then(() => false, () => true), isStrict);
  });
}

test("run() passes on the abort of the test's signal", async () => {
  const app = new App('shop');
  const controller = new AbortController();
  await run(app, app.task('one', () => 1).request(), { signal: controller.signal });
  assert.deepEqual(getEventListeners(controller.signal, 'abort'), []);
  const task = app.task('wait', (_, { throwIfStopped }) => (controller.abort(new Error('enough')), throwIfStopped()));
  for (let i = 0; i < 2; i++) await assert.rejects(run(app, task.request(), { signal: controller.signal }), /enough/);
});

test('lifespan() runs the hooks of a process around its body', async () => {
  const [app, events] = [new App('shop'), []];
  for (const n of [1, 2]) {
    app.onProcessStart(() => sleep(1).then(() => events.push(`start ${n}`)));
    app.onProcessExit(() => events.push(`exit ${n}`));
  }
  assert.equal(await lifespan(app, () => events.push('body')), 3);
  assert.deepEqual(events.splice(0), ['start 1', 'start 2', 'body', 'exit 2', 'exit 1']);
  await assert.rejects(lifespan(app, () => Promise.reject(new Error('failed'))), /failed/);
  assert.deepEqual(events, ['start 1', 'start 2', 'exit 2', 'exit 1']);
});

describe('workers', { concurrency: 4 }, () => {
  withApp('the signal is aborted before the retry, and after the failure hooks', async ({ task, start }) => {
    const [signals, seen] = [[], []];
    const errors = [new Snooze(1), new Error('first'), new Error('second')];
    const onFailure = (_, { signal }) => sleep(1).then(() => seen.push(signal.aborted));
    const flaky = task('flaky', (_, { signal }) => {
      seen.push(signals.every(({ aborted }) => aborted));
      throw errors[signals.push(signal) - 1];
    }, { retry: { times: 1, delayMs: 1 }, onFailure });
    start();
    await assert.rejects(flaky.call(), /second/);
    assert.deepEqual(seen, [true, true, true, false]);
    assert.deepEqual(signals.map(({ reason }) => [reason.name, reason.cause]), errors.map((error) => ['AbortError', error]));
  });

  withApp('a shared worker leaves the program of a stopped handler to the application', async ({ task, start, logs }) => {
    let child;
    const careless = task('careless', () => new Promise(() => (child = spawn('sleep', ['600']))), { killGraceMs: 100 });
    start();
    const job = await careless.submit();
    try {
      await until(() => child);
      await job.cancel();
      assert.equal((await job.wait()).state, 'JOB_STATE_CANCELLED');
      assert.ok(!isGone(child.pid));
      assert.deepEqual(logs.map((line) => /is still running .* Make it observe/.test(line)), [true]);
    } finally {
      child?.kill();
    }
  });

  withApp('an isolated process is reused after a completed attempt, and ends with a failed one', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], ISOLATED);
    const [first, daemon] = [await remote('pid').call(), await remote('daemon').call()];
    assert.deepEqual([await remote('pid').call(), isGone(daemon)], [first, false]);
    const { failureMessage } = await (await remote('litter').submit()).wait();
    const programs = [first, daemon, ...failureMessage.match(/\d+/g)];
    await until(() => programs.every(isGone));
    await until(() => pidsAfter('exiting', worker).includes(first));
    assert.notEqual(await remote('pid').call(), first);
  });

  withApp('a failure stands if the exit hooks outlast the time limit', async ({ queue, remote, launch }) => {
    const worker = launch(['faulty.mjs'], ISOLATED, { EXIT_GATE: queue });
    const pid = await remote('pid').call();
    const job = await (await remote('litter').submit(null, { runTimeoutMs: 2000, killGraceMs: 100 })).wait();
    assert.deepEqual([job.failureReason, /^Error: left/.test(job.failureMessage)], ['FAILURE_REASON_ERROR', true]);
    await until(() => isGone(pid));
    assert.doesNotMatch(worker.output, /still running/);
  });

  withApp('a failure is reported only after its process and programs have ended', async ({ queue, remote, launch }) => {
    const worker = launch(['faulty.mjs'], { isolate: true, concurrency: 2 }, { EXIT_GATE: queue });
    const job = await remote('litter').submit();
    const [pid] = await until(() => pidsAfter('exiting', worker)[0] && pidsAfter('exiting', worker));
    await remote('pid').call(); // A report that had not waited would precede this job's.
    const { state } = await job.info();
    assert.ok(state === 'JOB_STATE_RUNNING' || isGone(pid), state);
    writeFileSync(queue, '');
    const programs = [pid, ...(await job.wait()).failureMessage.match(/\d+/g)];
    assert.deepEqual(programs.filter((each) => !isGone(each) && !isKilled(each)), []);
  });

  withApp('onFailure is called if the total timeout passes during the exit hooks', async ({ queue, remote, launch }) => {
    const worker = launch(['faulty.mjs'], ISOLATED, { EXIT_GATE: queue });
    await remote('pid').call();
    const job = await remote('expire').submit(null, { totalTimeoutMs: 3000, retry: { times: 9, delayMs: 1 } });
    assert.equal((await job.wait()).state, 'JOB_STATE_FAILED');
    await until(() => pidsAfter('failed', worker).length > 0);
    assert.equal(pidsAfter('failed', worker).length, 1);
  });

  withApp('with inspectProcesses: false, a handler process opens no inspector', async ({ remote, launch }) => {
    const worker = launch(['--inspect=127.0.0.1:0', 'faulty.mjs'], { ...ISOLATED, inspectProcesses: false });
    await remote('pid').call();
    assert.equal(worker.output.match(/listening on ws:/g).length, 1);
  });

  withApp('a replacement starts only after its predecessor has exited', async ({ queue, remote, launch }) => {
    const worker = launch(['faulty.mjs'], { isolate: true, concurrency: 2, maxJobs: 1 }, { EXIT_GATE: queue });
    const children = () => readFileSync(`/proc/${worker.child.pid}/task/${worker.child.pid}/children`, 'ascii').match(/\d+/g) ?? [];
    const jobs = await remote('pid').submitMany(Array(4).fill(null));
    await until(() => pidsAfter('exiting', worker).length >= 2 && children().length >= 3);
    assert.deepEqual([pidsAfter('started', worker).length, children().length], [2, 3]); // The third process is the spare.
    writeFileSync(queue, '');
    assert.equal(new Set(await Promise.all(jobs.map((job) => job.result()))).size, 4);
  });

  withApp('the background programs of a handler process do not outlive a killed worker', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], ISOLATED);
    const pid = await remote('background').call();
    assert.ok(!isGone(pid));
    worker.child.kill('SIGKILL');
    await until(() => isGone(pid));
  });

  for (const [captureLogs, expected] of [[undefined, false], [true, true]]) {
    withApp(`with ${JSON.stringify({ captureLogs })}, the console is ${expected ? '' : 'not '}captured`, async ({ remote, launch }) => {
      launch(['faulty.mjs'], { ...ISOLATED, captureLogs });
      assert.equal((await (await remote('print').submit()).wait()).outputText, `${expected ? 'printed\n' : ''}logged\n`);
    });
  }

  withApp('an error in a microtask of a handler does not end a worker', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], {}, { OWN_ERROR: 'microtask' });
    assert.equal(await remote('microtask').call(), 'done');
    await until(() => worker.output.includes('the worker continues: Error: in a microtask'));
    assert.equal(await remote('pid').call(), worker.child.pid);
    worker.child.kill('SIGUSR2');
    assert.equal(await worker.exit, 1, "the application's own microtask still ends the process");
  });

  withApp('an error in a microtask fails an isolated attempt', async ({ remote, launch }) => {
    launch(['faulty.mjs'], ISOLATED);
    await assert.rejects(remote('microtask').call(), /failed: Error: in a microtask/);
  });

  /** Attaches the debugger of Node.js to the inspector that has started last, once `count` of them have. */
  async function attach(worker, count, launch) {
    const addresses = () => [...worker.output.matchAll(/listening on ws:\/\/(127\.0\.0\.1:\d+)/g)];
    await until(() => addresses().length === count);
    const client = launch(['inspect', addresses().at(-1)[1]]);
    await until(() => client.output.includes('debug>'));
    return client;
  }

  withApp('a worker that a debugger has paused is not killed, but a blocked one is', async ({ remote, launch }) => {
    const worker = launch(['--inspect=127.0.0.1:0', 'faulty.mjs'], {});
    const client = await attach(worker, 1, launch);
    await remote('breakpoint').submit(null, { runTimeoutMs: 100, killGraceMs: 100 });
    await until(() => client.output.includes('break in'));
    await sleep(5000); // This exceeds the time after which a blocked process is killed.
    client.child.stdin.write('cont\n');
    assert.equal(await Promise.race([remote('pid').call(), worker.exit]), worker.child.pid);
    await remote('backtrack').submit(null, { runTimeoutMs: 100, killGraceMs: 100 });
    assert.equal(await worker.exit, 'SIGKILL');
  });

  withApp('a debugger can attach to an isolated handler', async ({ remote, launch }) => {
    const worker = launch(['--inspect=127.0.0.1:0', 'faulty.mjs'], ISOLATED);
    const client = await attach(worker, 2, launch);
    const job = await remote('breakpoint').submit();
    await until(() => client.output.includes('break in'));
    client.child.stdin.write('cont\n');
    assert.equal(await job.result(), 'continued');
  });
});
