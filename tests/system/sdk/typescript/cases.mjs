// Tests the behavior that is specific to the TypeScript SDK, against the cluster in CHRONOS_ADDRESS. Each case has its
// own queue. The cases for response framing use a local server, because a node never sends those forms.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer as createWebServer } from 'node:http';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, BatchError, Client, Final, JobFailed, Snooze, Stopped, WaitTimeout } from 'chronos-tasks';
import { capture, run } from 'chronos-tasks/testing';

const TRACEPARENT = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
let queues = 0;

/** Defines a case. `task` registers a task in the case's queue, and `start` starts a worker for that queue. */
function withApp(name, body) {
  test(name, { timeout: 120_000 }, async () => {
    const app = new App();
    const queue = `case${++queues}`;
    const workers = [];
    const logs = [];
    const task = (taskName, handler) => app.task(taskName, { queue }, handler);
    const start = (options) => {
      workers.push(app.start({ queues: [queue], log: (message) => logs.push(message), ...options }));
      return workers.at(-1);
    };
    try {
      await body({ app, queue, task, start, logs });
    } finally {
      await Promise.all(workers.map((worker) => worker.stop(0)));
    }
  });
}

/** Runs the CLI, and blocks the main thread meanwhile. */
function cli(...words) {
  return JSON.parse(execFileSync(process.env.CHRONOS_BIN, [...words, '-o', 'json'], { encoding: 'utf8' }));
}

function blockUntil(condition) {
  for (const end = Date.now() + 60_000; !condition(); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)) {
    assert.ok(Date.now() < end, `timed out: ${condition}`);
  }
}

const jobNow = (id) => cli('job', 'get', id);

test('require() and import load the same classes', () => {
  const require = createRequire(import.meta.url);
  assert.ok(new (require('chronos-tasks').Final)() instanceof Final);
  if (!process.features.require_module) return; // This release of Node.js loads both formats.
  assert.equal(require('chronos-tasks').Final, Final);
  assert.equal(require('chronos-tasks/testing').run, run);
});

test('invalid options are rejected by name', () => {
  const app = new App();
  assert.throws(() => app.start(), /has no tasks/);
  app.task('a', () => 1);
  assert.throws(() => app.task('a', () => 1), /already registered/);
  assert.throws(() => app.task('a b', () => 1), /invalid task name/);
  assert.throws(() => app.task('b', {}), /must be its handler/);
  assert.throws(() => app.start({ concurrency: 0 }), /concurrency must be/);
  assert.throws(() => app.start({ queues: [] }), /queues is empty/);
  assert.throws(() => new Client({ address: 'ftp://127.0.0.1' }), /must start with http/);
  assert.throws(() => new Client({ address: 'http://127.0.0.1', tls: {} }), /is unencrypted/);
  assert.throws(() => new Client({ token: 'a\r\nb' }), /invalid characters/);
  assert.throws(() => new Snooze(NaN), RangeError);
  assert.throws(() => app.start({ queue: 'mail' }), /queue is not an option of a worker; .* queues/);
  assert.throws(() => app.start({ concurrency: '4' }), /but it is '4'/);
  assert.throws(() => new App({ connection: {} }), /connection is not an option of a client/);
  assert.throws(() => new Client('127.0.0.1:1'), /must be an object/);
  assert.throws(() => new Client({ address: 'http://a:b@127.0.0.1' }), /cannot contain credentials/);
});

withApp('the options of a submit or a wait are not silently dropped', async ({ app, queue, task }) => {
  const one = task('one', (_, context) => context.progress(0, {}));
  await assert.rejects(one.submit(null, { idempotencyKey: 5 }), /idempotencyKey must be a string/);
  await assert.rejects(one.submit(null, { delayMs: NaN }), /delayMs must be a finite number/);
  await assert.rejects(one.submit(null, { retry: { times: Infinity } }), /times must be a finite number/);
  await assert.rejects(one.submit(null, { retry: NaN }), /retry must be a finite number/);
  await assert.rejects(run(app, one.request()), /must be a string/);
  const job = await one.submit(null, { queue: undefined, retry: { times: 0, delayMs: 1000 } });
  assert.equal((await job.info()).spec.queue, queue);
  assert.ok(!(await job.info()).spec.retry, '0 retries set no policy');
  await assert.rejects(job.result(5000), /must be an object/);
  await assert.rejects(job.wait({ timeout: 5000 }), /timeout is not an option of a wait/);
  const dependent = await one.submit(null, { after: [job.id] });
  await job.cancel();
  await assert.rejects(dependent.result(), new RegExp(`was cancelled: .*${job.id}`));
});

test('a web page is reported on one line, with the address', async () => {
  const server = createWebServer((_, response) => response.end('<a>\r\n<b>')).listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  const address = `127.0.0.1:${server.address().port}/path`;
  const message = `${address}: status 200 is not from the Chronos API: <a> <b>`;
  await assert.rejects(new Client({ address: `http://${address}` }).submit({ noop: {} }), { message });
});

withApp('a worker that the cluster rejects reports why', async ({ app, task }) => {
  task('a', () => 1);
  await assert.rejects(app.start({ name: 'not valid' }).ready(), { code: 'INVALID_ARGUMENT', message: /name/ });
});

withApp('a worker whose main thread is blocked releases its jobs, leaves and returns', async ({ queue, task, start }) => {
  const one = task('one', () => 1);
  const workerId = await start().ready();
  const id = cli('job', 'submit', '--task', 'one', '--queue', queue).job_id;
  blockUntil(() => !cli('cluster', 'status').workers.some((worker) => worker.id === workerId));
  const job = jobNow(id);
  assert.deepEqual([job.state, job.earlier_attempts.at(-1).end], ['JOB_STATE_PENDING', 'ATTEMPT_END_RELEASED']);
  assert.ok(job.attempt <= 2, `the job was assigned ${job.attempt} times`);
  assert.equal(await new Client().job(id).result(), 1);
  assert.equal(await one.call(), 1);
});

withApp('a blocking handler holds back neither earlier results nor later jobs', async ({ app, task, start }) => {
  const quick = task('quick', async () => 'quick');
  const block = task('block', () => {
    blockUntil(() => jobNow(jobs[0].id).state === 'JOB_STATE_COMPLETED');
    blockUntil(() => jobNow(jobs[2].id).state === 'JOB_STATE_PENDING' && jobNow(jobs[2].id).attempt > 0);
    return 'blocked';
  });
  const jobs = await app.client.submitMany([quick.request(), block.request(), quick.request()]);
  start({ concurrency: 3 });
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), ['quick', 'blocked', 'quick']);
  assert.ok((await jobs[2].info()).attempt <= 4);
});

withApp('blocking handlers reduce the jobs that a worker takes, and it recovers', async ({ task, start }) => {
  const block = task('block', () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200));
  let [arrived, allArrived] = [0];
  const barrier = new Promise((resolve) => (allArrived = resolve));
  const meet = task('meet', () => (++arrived === 10 && allArrived(), barrier));
  const jobs = await block.submitMany(Array(12).fill());
  start({ concurrency: 10 });
  const attempts = (await Promise.all(jobs.map((job) => job.wait()))).map((job) => job.attempt);
  assert.ok(attempts.reduce((a, b) => a + b) <= 30, `attempts: ${attempts}`);
  await Promise.all(Array.from({ length: 10 }, () => meet.call()));
});

withApp('throwIfStopped ends a loop that never yields', async ({ task, start }) => {
  let cause;
  const loop = task('loop', (_, { throwIfStopped }) => {
    try {
      blockUntil(throwIfStopped);
    } catch (error) {
      cause = error instanceof Stopped && error.cause;
      throw error;
    }
  });
  start();
  const job = await (await loop.submit(undefined, { runTimeoutMs: 100, killGraceMs: 60_000 })).wait();
  assert.deepEqual([cause, job.failureReason], ['timeout', 'FAILURE_REASON_TIMEOUT']);
  assert.match(job.outputText, /cases\.mjs/);
});

withApp('a handler that never settles is abandoned', async ({ task, start, logs }) => {
  const [hang, one] = [task('hang', () => new Promise(() => {})), task('one', () => 1)];
  start({ concurrency: 1 });
  await assert.rejects(hang.call(undefined, { runTimeoutMs: 50, killGraceMs: 50 }), /did not stop/);
  assert.equal(await one.call(), 1);
  assert.match(logs.join(), /task hang .* is still running/);
});

withApp('prefetching does not exceed the concurrency or repeat a job', async ({ task, start }) => {
  let [running, peak, calls] = [0, 0, 0];
  const double = task('double', async (n) => {
    peak = Math.max(peak, ++running);
    calls++;
    await new Promise(setImmediate);
    running--;
    return n % 100 ? 2 * n : 'x'.repeat(n);
  });
  const inputs = Array.from({ length: 1500 }, (_, n) => n);
  const jobs = await Promise.all(inputs.map((n) => double.submit(n)));
  start({ concurrency: 3 });
  // This also exceeds the number of watches that a node allows.
  const results = await Promise.all(jobs.map((job) => job.result()));
  assert.deepEqual(results, inputs.map((n) => (n % 100 ? 2 * n : 'x'.repeat(n))));
  assert.deepEqual([peak, calls], [3, 1500]);
});

withApp('unusual results and exceptions affect only their own jobs', async ({ task, start }) => {
  const circular = {};
  circular.self = circular;
  const cases = {
    nothing: [() => undefined, null],
    keys: [() => ({ snake_case: { job_id: 1 } }), { snake_case: { job_id: 1 } }],
    large: [() => 1e20, 1e20],
    circular: [() => circular, /result cannot be converted/],
    function: [() => () => 1, /result cannot be converted/],
    deep: [() => JSON.parse(`${'['.repeat(3000)}${']'.repeat(3000)}`), /result/],
    string: [() => Promise.reject('text'), /text/],
    undefined: [() => Promise.reject(), /undefined/],
    message: [() => Promise.reject(new Error(`a\0\ud800${'é'.repeat(100_000)}`)), /Error: a \ufffdéé/],
  };
  const names = Object.keys(cases);
  const jobs = await task('odd', (name) => cases[name][0]()).submitMany(names);
  start();
  for (const [i, job] of jobs.entries()) {
    const expected = cases[names[i]][1];
    if (expected instanceof RegExp) await assert.rejects(job.result(), (e) => e instanceof JobFailed && expected.test(e.message));
    else assert.deepEqual((await job.wait()).result ?? null, expected);
  }
});

withApp('an invalid job does not affect those in the same request', async ({ app, task }) => {
  const one = task('one', () => 1);
  const requests = [one.request(), one.request(undefined, { noSuchField: 1 }), one.request(undefined, { queue: '!' })];
  const settled = await Promise.allSettled(requests.map((request) => app.client.submit(request)));
  assert.deepEqual(settled.map((each) => each.reason?.code), [undefined, 'INVALID_ARGUMENT', 'INVALID_ARGUMENT']);
  const error = await app.client.submitMany(requests).catch((thrown) => thrown);
  assert.ok(error instanceof BatchError);
  assert.deepEqual(error.results.map((each) => each.code), [undefined, 'INVALID_ARGUMENT', 'INVALID_ARGUMENT']);
  assert.match(error.message, /2 of 3 submits failed; the first is at index 1/);
});

withApp('HTTP and container jobs keep their specifications', async ({ app, queue }) => {
  // The delay keeps these jobs from running.
  const [http, container] = await app.client.submitMany([
    { http: { url: 'http://127.0.0.1/hook', headers: { x_y: '1' }, okStatus: [404] }, queue, delayMs: 86_400_000 },
    { shell: 'true', container: { image: 'localhost/none', noNetwork: true }, queue, delayMs: 86_400_000 },
  ]);
  const { headers, okStatus } = (await http.cancel()).spec.http;
  assert.deepEqual([headers, okStatus, (await container.cancel()).spec.container.noNetwork], [{ x_y: '1' }, [404], true]);
});

withApp('a response that is too large is an error instead of null', async ({ app }) => {
  const job = await app.client.submit({ http: { url: `http://${process.env.CHRONOS_ADDRESS}/openapi.json` } });
  await assert.rejects(job.result(), { name: 'ResultUnusable', message: /64 KiB/ });
});

withApp('a batch with a key is submitted once', async ({ task }) => {
  const one = task('one', () => 1);
  const submit = () => one.submitMany(Array(1001).keys(), { idempotencyKey: 'import', delayMs: 86_400_000 });
  const [first, second] = [await submit(), await submit()].map((jobs) => jobs.map((job) => job.id));
  assert.deepEqual([second, new Set(first).size], [first, 1001]);
});

withApp('a position names a job of the same call only', async ({ app, task }) => {
  const one = task('one', () => 1);
  const requests = [one.request(), one.request(undefined, { after: ['#0'] })];
  const [first, second] = await app.client.submitMany(requests);
  assert.deepEqual((await second.info()).after, [first.id]);
  await assert.rejects(Promise.all(requests.map((request) => app.client.submit(request))), /of the same call/);
});

withApp('a wait ends with its signal or timeout, and lists filter by label and state', async ({ app, queue, task }) => {
  const one = task('one', () => 1);
  const job = await one.submit(undefined, { labels: { 'team_a&b': 'x y' } });
  await assert.rejects(job.result({ signal: AbortSignal.timeout(20) }), { name: 'TimeoutError' });
  await assert.rejects(job.result({ timeoutMs: 0 }), WaitTimeout);
  await assert.rejects(one.call(undefined, { timeoutMs: 20 }), WaitTimeout);
  await assert.rejects(app.client.job('events').info(), { code: 'INVALID_ARGUMENT' });
  const found = [];
  const filter = { queue, labels: { 'team_a&b': 'x y' }, states: ['JOB_STATE_PENDING', 'JOB_STATE_FAILED'], pageSize: 1 };
  for await (const info of app.client.jobs(filter)) found.push([info.id, info.spec.labels]);
  assert.deepEqual(found, [[job.id, { 'team_a&b': 'x y' }]]);
});

withApp('the jobs that a handler submits inherit its trace context, and no others', async ({ app, task, start }) => {
  const child = task('child', (_, { traceparent }) => traceparent);
  const parent = task('parent', async () => {
    await sleep(1);
    return (await child.submit()).id;
  });
  const jobs = await app.client.submitMany([parent.request(undefined, { traceparent: TRACEPARENT }), parent.request()]);
  start({ concurrency: 1 });
  const traces = await Promise.all(jobs.map(async (job) => app.client.job(await job.result()).result()));
  assert.deepEqual(traces, [TRACEPARENT, '']);
  assert.equal(await new Client({ trace: () => ({ traceparent: TRACEPARENT }) }).call(child.request()), TRACEPARENT);
});

withApp('the test helpers follow the rules of a worker', async ({ app, task }) => {
  const date = task('date', (input) => [typeof input, new Date(0)]);
  assert.deepEqual(await run(app, date.request(new Date())), ['string', '1970-01-01T00:00:00.000Z']);
  await assert.rejects(run(app, task('big', () => 'x'.repeat(65535)).request()), Final);
  const jobs = await capture(app, () => date.submitMany([{ a_b: 1 }, 2], { delayMs: 5 }));
  assert.deepEqual(jobs.map((job) => [job.task.input, job.delayMs]), [[{ a_b: 1 }, 5], [2, 5]]);
  await assert.rejects(capture(app, () => date.call()), /not possible during capture/);
});

test('responses of proxies are read in any fragmentation, and failures are retried with the same key', async () => {
  const body = Buffer.from('{"job_id":"jé","existing":false}');
  const chunk = (data) => Buffer.concat([Buffer.from(`${data.length.toString(16)};x=y\r\n`), data, Buffer.from('\r\n')]);
  const forms = [
    ['HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: ', `${body.length}\r\n\r\n`, body],
    ['HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n', chunk(body.subarray(0, 13)), chunk(body.subarray(13)),
      '0\r\nTrailer: 1\r\n\r\n'],
    ['HTTP/1.0 200 OK\r\n\r\n', body],
  ].map((parts) => Buffer.concat(parts.map((part) => Buffer.from(part))));
  const failures = ['not HTTP\r\n\r\n', 'HTTP/1.1 502 Bad Gateway\r\nContent-Length: 3\r\n\r\nbad',
    'HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{'].map((text) => Buffer.from(text));
  let script, step, requests;
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => {}).once('data', async (request) => {
      requests.push(request.toString());
      for (let at = 0, data = script.shift(); at < data.length; at += step) {
        socket.write(data.subarray(at, at + step));
        await new Promise(setImmediate);
      }
      socket.end();
    });
  }).listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  for (const form of forms) {
    for (step of [1, 7, 1000]) {
      [script, requests] = [[...(step === 7 ? failures : []), form], []];
      const client = new Client({ address: `http://127.0.0.1:${server.address().port}/prefix/` });
      assert.equal((await client.submit({ noop: {} })).id, 'jé');
      assert.deepEqual([script.length, new Set(requests).size], [0, 1]);
      assert.match(requests[0], /^POST \/prefix\/v1\/jobs .*idempotency_key/s);
    }
  }
});
