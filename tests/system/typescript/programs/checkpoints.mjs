// Tests checkpoints, drains and live output with each kind of worker, and with the test helpers.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Snooze } from 'chronos-tasks';
import { eager, Interrupted, run } from 'chronos-tasks/testing';
import { listen, until, withApp } from './support.mjs';

const ADDRESS = process.env.CHRONOS_ADDRESS;
const eventsOf = ({ output }) => [...output.matchAll(/^event (.*)\n/gm)].map(([, event]) => event);
const namesOf = ({ stages }) => stages.map(({ name }) => name);
/** Returns the stages of a checkpoint without their durations. */
const stagesOf = ({ stages }) => stages.map(({ name, result }) => ({ name, result }));
/** Returns the number of a finished job's attempts, except those that a busy worker has released. */
const startsOf = ({ earlierAttempts }) => 1 + earlierAttempts.filter(({ end }) => end !== 'ATTEMPT_END_RELEASED').length;
/** Returns true if the process exists and is not a zombie. */
function isAlive(pid) {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}
const post = (path, body) => fetch(`http://${ADDRESS}${path}`, {
  method: 'POST', body, headers: { 'Content-Type': 'application/json', Prefer: 'return=minimal' } });

// A case that has timed out can still be waiting for a job, which would keep this program alive.
after(() => void setTimeout(() => process.exitCode && process.exit(), 1000).unref());

/** Starts a proxy to a cluster, and returns its address. `inspect` can change or delay a request, or return a status for it. */
async function proxy(inspect) {
  const server = createServer(async (request, response) => {
    try {
      const body = JSON.parse(await text(request));
      const saves = body.reports?.filter(({ outcome }) => outcome === 'ATTEMPT_OUTCOME_SAVED') ?? [];
      const status = await inspect(body, saves, request.url);
      if (typeof status === 'number') return void response.writeHead(status).end();
      const reply = await post(request.url, JSON.stringify(body));
      response.writeHead(reply.status, { 'Content-Type': 'application/json' }).end(await reply.text());
    } catch {
      response.destroy();
    }
  });
  await listen(server);
  return `127.0.0.1:${server.address().port}`;
}

/** Starts `chronos job logs --follow`. */
function follow(job) {
  const child = spawn(process.env.CHRONOS_BIN, ['job', 'logs', '--follow', job.id]);
  const reader = { output: '', errors: '', closed: once(child, 'close') };
  child.stdout.setEncoding('utf8').on('data', (data) => (reader.output += data));
  child.stderr.on('data', (data) => (reader.errors += data));
  return reader;
}

for (const isolate of [false, true]) {
  const withWorker = (name, body) => withApp(name, ({ launch, ...tools }) => body({
    ...tools,
    launch: (options, env) => launch(['staged.mjs'], { isolate, concurrency: 1, ...options }, env),
  }));

  describe(isolate ? 'isolated' : 'shared', { concurrency: 3 }, () => {
    withWorker('stages run once, and every kind of retry resumes', async ({ remote, launch }) => {
      const worker = launch();
      const got = (saved) => `got [1,"12345678901234567891",1,null,${saved}]`;
      const job = await remote('resume').submit(null, { retry: { times: 1, delayMs: 1 } });
      const { failureMessage, checkpoint } = await job.wait();
      const stages = [{ name: 'first', result: { attempt: 1, id: 12345678901234567891n } }, { name: 'date', result: new Date(1).toJSON() }];
      assert.deepEqual([failureMessage, checkpoint.value, stagesOf(checkpoint).slice(0, 2)], ['saved 3', 3, stages]);
      const resumed = await job.retry();
      await resumed.wait();
      assert.deepEqual({ ...await job.retry() }, { ...resumed, existing: true });
      await (await resumed.retry({ fromStart: true })).wait();
      const whole = ['first', 'date', 'nothing', got(null), got(1), got(2)];
      await until(() => eventsOf(worker).length >= 15);
      assert.deepEqual(eventsOf(worker), [...whole, got(3), got(1), got(2), ...whole]);
    });

    withWorker('concurrent stages and saves keep each other, and an invalid one changes nothing', async ({ remote, launch }) => {
      const worker = launch();
      const all = (await (await remote('concurrent').submit(200)).wait()).checkpoint;
      assert.deepEqual([all.value, stagesOf(all).sort((a, b) => a.result - b.result)],
        ['last', Array.from({ length: 200 }, (_, i) => ({ name: `s${i}`, result: i }))]);

      const sibling = await (await remote('sibling').submit(null, { killGraceMs: 1 })).wait();
      assert.deepEqual([sibling.failureMessage, namesOf(sibling.checkpoint)], ['Error: status 429', ['nested', 'paid']]);

      const { checkpoint, failureMessage } = await (await remote('invalid').submit()).wait();
      assert.deepEqual([failureMessage, checkpoint.value, stagesOf(checkpoint)],
        ['done', 'kept', [{ name: 'é'.repeat(64), result: 1 }, { name: 'large', result: 'kept' }]]);
      const expected = [/with the saved value, the checkpoint would have 65667 bytes, but the limit is 65536; store large data/,
        /nested more than 128 levels/, /cannot be converted to JSON/, /with the result of the stage "large", the checkpoint would have/,
        /is used twice in one attempt/, ...Array(6).fill(/the stage name .* is invalid; use a string with 1 to 128 bytes/)];
      await until(() => eventsOf(worker).length >= expected.length);
      eventsOf(worker).forEach((event, i) => assert.match(event, new RegExp(`^CheckpointError .*${expected[i].source}`)));
    });

    withWorker('a draining worker returns each resumable job between two stages, even if its handler catches that', async ({ remote, launch }) => {
      const reactions = [1, 2];
      const first = launch({ concurrency: reactions.length });
      const jobs = await remote('drained').submitMany(reactions);
      await until(() => eventsOf(first).length === jobs.length);
      first.child.kill('SIGTERM');
      assert.equal(await first.exit, 0);
      await until(() => first.child.stdout.closed);
      assert.deepEqual(eventsOf(first).slice(jobs.length), jobs.map(() => 'caught Stopped shutdown true'));
      for (const job of jobs) {
        const { state, failures, checkpoint, earlierAttempts } = await job.info();
        const { end, message } = earlierAttempts.at(-1);
        assert.deepEqual([state, failures, namesOf(checkpoint), checkpoint.value ?? null, end, message],
          ['JOB_STATE_PENDING', 0, ['a'], null, 'ATTEMPT_END_SNOOZED', 'its worker is draining']);
      }
      const second = launch();
      for (const job of jobs) assert.equal((await job.wait()).state, 'JOB_STATE_COMPLETED');
      await until(() => eventsOf(second).length >= jobs.length);
      assert.deepEqual(eventsOf(second), jobs.map(() => 'b'));
    });

    withWorker('the other branches of a failed or interrupted handler finish their cleanup', async ({ remote, launch }) => {
      const worker = launch();
      assert.equal((await (await remote('failing').submit()).wait()).failureMessage, 'declined');
      await until(() => eventsOf(worker).includes('released'));
      await remote('staggered').submit();
      await until(() => eventsOf(worker).length === 3);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, 0);
      await until(() => worker.child.stdout.closed);
      assert.deepEqual(eventsOf(worker).slice(3), ['released 0', 'released 100']);
    });

    withWorker('a stage that cannot be stored is not retried, and one that hangs does not hide an error', async ({ remote, launch }) => {
      launch();
      const retry = { times: 1, delayMs: 1 };
      const jobs = await remote('unstorable', { retry }).submitMany(['large', 'circular', 'wrapped', 'group']);
      for (const job of jobs) assert.deepEqual(await job.wait().then((info) => [info.state, startsOf(info)]), ['JOB_STATE_FAILED', 1]);
      const final = await (await remote('starved').submit(true, { retry, killGraceMs: 100 })).wait();
      assert.deepEqual([startsOf(final), final.failureMessage], [1, 'no input']);
      // The wait ends shortly before the time limit. A worker that gets no CPU time in between rightly reports a timeout.
      const limits = [1000, 4000];
      const other = await until(async () => {
        const info = await (await remote('starved').submit(false, { runTimeoutMs: limits.shift() ?? 10_000, killGraceMs: 60_000 })).wait();
        return info.failureReason !== 'FAILURE_REASON_TIMEOUT' && info;
      });
      assert.equal(other.failureMessage, 'Error: no input');
    });

    withWorker('a drain keeps a job that must not start twice, and no returned job blocks it', async ({ remote, launch }) => {
      const worker = launch({ concurrency: 2, drainTimeoutMs: 600_000 });
      await remote('locking').submit({ delayMs: 0 });
      const once = await remote('locking').submit({ delayMs: 300 }, { maxAttempts: 1 });
      await until(() => eventsOf(worker).length === 2);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, 0);
      assert.equal((await once.info()).result, 1);
    });

    withWorker('the drain timeout stops the stages and the handler of a task that is not resumable', async ({ remote, launch }) => {
      const worker = launch({ drainTimeoutMs: 100 });
      const job = await remote('overdue', { killGraceMs: 600_000 }).submit();
      await until(() => eventsOf(worker).length === 1);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, 0);
      await until(() => worker.child.stdout.closed);
      assert.deepEqual(eventsOf(worker).slice(1).sort(), ['destroy', 'left', 'left']);
      assert.deepEqual(await job.info().then(({ state, failures }) => [state, failures]), ['JOB_STATE_PENDING', 0]);
    });

    if (!isolate) withWorker('a returned job releases its lock', async ({ remote, launch }) => {
      const worker = launch({ concurrency: 2, drainTimeoutMs: 600_000 });
      const jobs = await remote('locking').submitMany([0, 100].map((delayMs) => ({ delayMs })));
      await until(() => eventsOf(worker).length === 2);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, 0);
      await until(() => eventsOf(worker).length >= 4);
      assert.deepEqual(eventsOf(worker).slice(2), jobs.map(() => 'caught Stopped shutdown'));
      for (const { state, failures } of await Promise.all(jobs.map((job) => job.info()))) assert.deepEqual([state, failures], ['JOB_STATE_PENDING', 0]);
    });

    withWorker('the worker waits for the cleanup of a returned job, but only for killGraceMs', async ({ remote, launch }) => {
      const worker = launch({ concurrency: 2, drainTimeoutMs: 600_000 });
      const jobs = [await remote('releasing').submit(500, { killGraceMs: 600_000 }), await remote('releasing').submit(600_000, { killGraceMs: 100 })];
      await until(() => eventsOf(worker).length === 2);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, isolate ? 0 : 1); // Only the exit ends a shared handler.
      await until(() => worker.child.stdout.closed);
      assert.deepEqual(eventsOf(worker).slice(2), ['released 500']);
      for (const { state, failures } of await Promise.all(jobs.map((job) => job.info()))) assert.deepEqual([state, failures], ['JOB_STATE_PENDING', 0]);
    });

    withWorker('a stage that was stopped runs again, and a stopped handler can save', async ({ remote, launch }) => {
      launch();
      const job = await remote('timeout').submit(null, { runTimeoutMs: 1000, retry: { times: 20, delayMs: 1 } });
      const [attempt, saved] = await job.result();
      assert.deepEqual([attempt > 1, saved], [true, 'after the stop']);
    });

    withWorker('a stale save stops the handler', async ({ queue, remote, launch }) => {
      let cursor;
      // Without the list of running attempts, only the save can reveal that the attempt has ended.
      const CHRONOS_ADDRESS = await proxy((body) => void ((cursor = body.cursor), delete body.running));
      const worker = launch({}, { CHRONOS_ADDRESS });
      const job = await remote('stale').submit(queue);
      const attempt = JSON.parse((await until(() => eventsOf(worker)[0])).replace('attempt ', ''));
      assert.ok((await post('/v1/workers/report', JSON.stringify({ cursor, reports: [{ attempt, outcome: 'ATTEMPT_OUTCOME_FAILED' }] }))).ok);
      writeFileSync(queue, '');
      await until(() => eventsOf(worker).length === 3);
      assert.deepEqual(eventsOf(worker).slice(1), Array(2).fill('caught Stopped lost true'));
      assert.equal((await job.info()).checkpoint ?? null, null);
    });

    withWorker('a worker that was suspended beyond its lease starts no further stage', async ({ remote, launch }) => {
      let worker;
      let wasSuspended = false;
      // The acknowledgement of the first stage waits in the socket of the suspended worker, which may repeat that save when it continues.
      const CHRONOS_ADDRESS = await proxy((_, saves) => {
        if (saves[0]?.checkpoint.stages.length === 1) wasSuspended ||= worker.child.kill('SIGSTOP');
      });
      worker = launch({}, { CHRONOS_ADDRESS });
      const job = await remote('resume').submit(null, { lostAfterMs: 15_000 });
      await until(async () => (await job.info()).checkpoint);
      const other = launch();
      await job.wait();
      worker.child.kill('SIGCONT');
      worker.child.kill('SIGTERM');
      await worker.exit;
      assert.deepEqual([eventsOf(worker), eventsOf(other)[0]], [['first'], 'date']);
    });

    withWorker('a stage after a long wait starts only if the attempt is not lost', async ({ queue, remote, launch }) => {
      let cursor;
      const CHRONOS_ADDRESS = await proxy((body) => void ((cursor = body.cursor), delete body.running));
      const worker = launch({}, { CHRONOS_ADDRESS });
      await remote('late').submit(queue, { lostAfterMs: 15_000 });
      const attempt = JSON.parse((await until(() => eventsOf(worker)[0])).replace('attempt ', ''));
      assert.ok((await post('/v1/workers/report', JSON.stringify({ cursor, reports: [{ attempt, outcome: 'ATTEMPT_OUTCOME_FAILED' }] }))).ok);
      await sleep(2000); // The assignment no longer proves that the attempt belongs to the worker.
      writeFileSync(queue, '');
      assert.equal(await until(() => eventsOf(worker)[1]), 'caught lost');
    });

    withWorker('the last report waits for saves that are delayed, repeated and not awaited', async ({ remote, launch }) => {
      let failures = 0;
      const CHRONOS_ADDRESS = await proxy((_, saves) => saves.length > 0 && sleep(100, ++failures <= 2 && 503));
      const worker = launch({}, { CHRONOS_ADDRESS });
      const { result, attempt, earlierAttempts } = await (await remote('unawaited').submit()).wait();
      assert.deepEqual([result, earlierAttempts.filter(({ end }) => end === 'ATTEMPT_END_SNOOZED').length], [3, 1], `attempt ${attempt}`);
      assert.doesNotMatch(worker.output, /uncaught/);
    });

    withWorker('the output of a running handler is visible, and the stored output continues it', async ({ queue, remote, launch }) => {
      const captureLogs = isolate;
      launch({ captureLogs });
      const job = await remote('talk').submit(queue);
      await until(async () => (await job.info()).state === 'JOB_STATE_RUNNING');
      const reader = follow(job);
      await until(() => reader.output.includes('logged'));
      assert.equal(reader.output, `${captureLogs ? 'printed\n' : ''}logged é\n`);
      writeFileSync(`${queue}.1`, '');
      await until(() => reader.output.includes('\n2999 '));
      writeFileSync(`${queue}.2`, '');
      await reader.closed;
      const { outputText, outputBytes } = await job.wait();
      assert.ok(outputText.endsWith('last\n') && reader.output.endsWith(outputText), reader.output.slice(-300));
      const missed = [...reader.errors.matchAll(/(\d+) bytes/g)].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
      assert.equal(Buffer.byteLength(reader.output) + missed, outputBytes, reader.errors);
    });

    if (!isolate) return;
    withWorker('if the worker is killed, a handler ends before its programs', async ({ queue, remote, launch }) => {
      const worker = launch({ concurrency: 2 });
      await remote('spawning').submitMany([false, true].map((detached) => ({ detached, file: queue })));
      await until(() => eventsOf(worker).length === 2);
      worker.child.kill('SIGKILL');
      await until(() => !eventsOf(worker).flatMap((event) => event.split(' ')).some(isAlive));
      assert.equal(existsSync(queue), false);
    });

    withWorker('an isolated handler that blocks its event loop sees the drain', async ({ remote, launch }) => {
      const worker = launch();
      const job = await remote('blocking').submit();
      await until(() => eventsOf(worker).length > 0);
      worker.child.kill('SIGTERM');
      assert.equal(await worker.exit, 0);
      const { state, checkpoint } = await job.info();
      assert.deepEqual([state, checkpoint.value], ['JOB_STATE_PENDING', 'cursor']);
    });
  });
}

describe('requests', { concurrency: 3 }, () => {
  test('saves share requests, and one that is rejected affects no other', async () => {
    const sizes = [];
    const address = await proxy((_, saves) => {
      if (saves.length > 0) sizes.push(saves.length);
      return saves.some(({ checkpoint }) => checkpoint.value === 'rejected') && 413;
    });
    const app = new App('sharing', { address });
    let [started, startAll] = [0];
    const all = new Promise((resolve) => (startAll = resolve));
    const task = app.task('save', async (i, context) => {
      if (++started === 100) startAll();
      await all;
      await context.save(i);
      const problem = await context.save(i === 50 ? 'rejected' : -i - 1).catch((error) => error.message);
      await context.stage('after', () => 1);
      return [context.saved, problem ?? null];
    });
    const worker = app.start({ concurrency: 100 });
    try {
      const { client } = new App({ namespaced: false });
      const jobs = await client.submitMany(Array.from({ length: 100 }, (_, i) => ({ task: { name: task.name, input: i }, queue: 'sharing' })));
      const results = await Promise.all(jobs.map((job) => job.result()));
      assert.match(results[50].pop(), /^the cluster rejected the save: the request is too large/);
      assert.deepEqual(results, jobs.map((_, i) => (i === 50 ? [50] : [-i - 1, null])));
      assert.ok(Math.max(...sizes) >= 10, String(sizes));
    } finally {
      await worker.stop(0);
    }
  });

  withApp('a failure hook can save, a success hook cannot, and a reopened batch resumes', async ({ app, task, start }) => {
    const errors = [];
    const onSuccess = (_, { save }) => save('late').catch((error) => errors.push(error.message));
    const member = task('member', (_, { saved }) => saved ?? assert.fail('first'), { onFailure: (_, { save }) => save('hook'), onSuccess });
    start();
    const batch = await app.client.submitBatch([member.request()]);
    await batch.wait();
    const again = await batch.reopen({ fromStart: true });
    assert.equal((await again.wait()).state, 'JOB_STATE_FAILED');
    const resumed = await again.reopen();
    assert.deepEqual((await resumed.results().next()).value, 'hook');
    assert.match(await until(() => errors[0]), /the attempt has ended/);
  });
});

describe('the test helpers', () => {
  /** Returns an app whose task has three stages and catches every error. */
  function pipeline(resumable) {
    const [app, calls] = [new App('shop', { defaults: { resumable } }), []];
    const task = app.task('pipeline', async (_, { stage }) => {
      const results = [];
      calls.push('start');
      for (const name of 'abc') results.push(await stage(name, () => (calls.push(name), name.toUpperCase())).catch(() => 'partial'));
      return results.join('');
    });
    return { app, task, calls };
  }

  for (const resumable of [true, false]) {
    test(`with resumable: ${resumable}, run() interrupts a handler after a stage, and resumes it`, async () => {
      for (const [i, interruptAfter] of ['a', 'b'].entries()) {
        const { app, task, calls } = pipeline(resumable);
        const error = await run(app, task.request(), { interruptAfter }).then(assert.fail, (thrown) => thrown);
        assert.ok(error instanceof Interrupted);
        assert.deepEqual(error.checkpoint.stages.at(-1), { name: interruptAfter, result: 'ABC'[i] });
        assert.equal(await run(app, task.request(), { checkpoint: error.checkpoint }), 'ABC');
        assert.equal(calls.join(''), `start${'abc'.slice(0, i + 1)}start${'abc'.slice(i + 1)}`);
      }
      const { app, task } = pipeline(resumable);
      assert.equal(await run(app, task.request(), { draining: true }).catch((error) => error.name), resumable ? 'Interrupted' : 'ABC');
      assert.equal(await run(app, task.request(undefined, { maxAttempts: 1 }), { draining: true }), 'ABC');
    });

    test(`with resumable: ${resumable}, eager() interrupts a handler before each further stage`, async () => {
      const { app, task, calls } = pipeline(resumable);
      const [{ result, failures, checkpoint }] = await eager(app, () => task.submit(), { interrupt: true });
      assert.deepEqual([result, failures, checkpoint, calls.splice(0).join('')], ['ABC', 0, undefined, 'startastartbstartc']);
      await eager(app, () => task.submit(undefined, { maxAttempts: 1 }), { interrupt: true });
      assert.equal(calls.join(''), 'startabc');
    });

    test(`with resumable: ${resumable}, a stage returns null for undefined, in each attempt`, async () => {
      const app = new App('shop', { defaults: { resumable } });
      const results = [];
      const task = app.task('find', async (_, { stage }) => {
        results.push(await stage('find', () => undefined));
        await stage('use', () => 1);
      });
      await eager(app, () => task.submit(), { interrupt: true });
      assert.deepEqual([results.length > 1, new Set(results)], [true, new Set([null])]);
    });
  }

  test('a stage converts its result like a task, and rejects an unknown option', async () => {
    const date = (app, options = {}) => run(app, app.task('date', (_, { stage }) => stage('now', options, () => new Date(0)).then((value) => typeof value)).request());
    assert.equal(await date(new App('shop', { strict: false })), 'string');
    await assert.rejects(date(new App('shop')), /^CheckpointError: the result of the stage "now" has an instance of Date/);
    await assert.rejects(date(new App('shop'), { throwOnReturn: true }), /throwOnReturn is not an option of a stage/);
  });

  test('run() interrupts only when the concurrent stages have finished', async () => {
    const app = new App('shop');
    const task = app.task('both', (_, { stage }) => Promise.all([stage('a', () => 1), stage('b', () => sleep(10))]).then(() => stage('c', () => 1)));
    await assert.rejects(run(app, task.request(), { interruptAfter: 'a' }), ({ checkpoint }) => namesOf(checkpoint).join() === 'a,b');
  });

  test('an interruption waits for the cleanup that a concurrent branch began before it', async () => {
    const [app, events] = [new App('shop', { defaults: { resumable: true } }), []];
    const task = app.task('branches', (_, { stage }) => {
      const { promise: releasing, resolve } = Promise.withResolvers();
      const release = () => (resolve(), sleep(50).then(() => events.push('released')));
      return Promise.all([stage('a', () => 1).finally(release), stage('b', () => releasing).then(() => stage('c', () => 1))]);
    });
    await assert.rejects(run(app, task.request(), { interruptAfter: 'b' }), Interrupted);
    assert.deepEqual(events, ['released']);
  });

  test('an earlier promise that never settles does not delay an interruption for the grace period', async () => {
    const app = new App('shop', { defaults: { resumable: true, killGraceMs: 3_600_000 } });
    const race = () => sleep(1).then(() => Promise.race([1, new Promise(() => undefined)]));
    const task = app.task('races', (_, { stage }) => Promise.all([stage('a', race), stage('b', race)]).then(race).then(() => stage('c', race)));
    await assert.rejects(run(app, task.request(), { interruptAfter: 'b' }), Interrupted);
  });

  test('an interrupted handler runs its finally block, and its result is ignored', async () => {
    const [app, events] = [new App('shop', { defaults: { resumable: true } }), []];
    const task = app.task('release', (_, { stage, attempt }) =>
      stage('a', () => 1).then(() => stage('b', () => 'whole')).catch(() => 'partial').finally(() => sleep(20).then(() => events.push(attempt))));
    const [{ result }] = await eager(app, () => task.submit(), { interrupt: true });
    assert.deepEqual([result, events], ['whole', [1, 2]]);
    await assert.rejects(run(app, task.request(), { draining: true }), Interrupted);
    assert.equal(events.length, 3);
    const stuck = app.task('stuck', { killGraceMs: 10 }, (_, { stage, attempt }) =>
      stage('a', () => 1).then(() => stage('b', () => attempt)).catch(() => new Promise(() => undefined)));
    assert.equal(await eager(app, () => stuck.submit(), { interrupt: true }).then(([job]) => job.result), 2);
    await assert.rejects(run(app, stuck.request(), { draining: true }), Interrupted);
  });

  test('run() passes a saved value in and out', async () => {
    const [app, saves] = [new App('shop'), []];
    const task = app.task('cursor', async (_, context) => {
      context.saved.row = 'a change of the copy';
      await context.save({ row: context.saved.row + 1 });
      if (context.draining) throw new Snooze(0);
    });
    const options = { checkpoint: { value: { row: 4 } }, draining: true, onSave: ({ value }) => saves.push(value) };
    await assert.rejects(run(app, task.request(), options), Snooze);
    assert.deepEqual(saves, [{ row: 5 }]);
  });

  test('a name is free again after its stage has thrown, and the number of stages is limited', async () => {
    const app = new App('shop');
    let count = 0;
    const task = app.task('many', async (_, { stage }) => {
      await assert.rejects(stage('s0', Promise.resolve()), /must be a function/);
      await stage('flaky', () => assert.fail('once')).catch(() => stage('flaky', () => count++));
      await Promise.all(Array.from({ length: 999 }, (_, i) => stage(`s${i}`, () => count++)));
      await stage('excess', () => count++);
    });
    await assert.rejects(run(app, task.request()), /the stage "excess" exceeds the limit of 1000 stages/);
    assert.equal(count, 1000);
  });

  test('eager() keeps the checkpoint for automatic and manual retries', async () => {
    const app = new App('shop');
    const task = app.task('count', { retry: 1 }, async (_, { save, saved }) => (await save(saved + 1), assert.fail('always')));
    const jobs = await eager(app, async () => {
      const resumed = await (await task.submit()).retry();
      await (await resumed.retry({ fromStart: true })).wait();
    });
    assert.deepEqual(jobs.map(({ checkpoint }) => checkpoint.value), [2, 4, 2]);
  });
});
