// Tests the behavior that is specific to the TypeScript SDK, against the cluster in CHRONOS_ADDRESS. Each case has its
// own queue. The cases for response framing use a local server, because a node never sends those forms.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer as createWebServer, request as forward } from 'node:http';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, BatchError, Client, currentContext, Final, JobFailed, Snooze, Stopped, WaitTimeout } from 'chronos-tasks';
import { capture, eager, run, runBatch } from 'chronos-tasks/testing';
import { blockUntil, cli, listen, until, withApp } from './support.mjs';

const TRACEPARENT = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
const jobNow = (id) => cli('job', 'get', id);

test('require() and import load the same classes', () => {
  const require = createRequire(import.meta.url);
  assert.ok(new (require('chronos-tasks').Final)() instanceof Final);
  assert.equal(require('chronos-tasks').Final, Final);
  assert.equal(require('chronos-tasks/testing').run, run);
});

test('invalid options are rejected by name', () => {
  const app = new App({ namespaced: false });
  assert.throws(() => app.start(), /has no tasks/);
  app.task('a', () => 1);
  assert.throws(() => app.task('a', () => 1), /already registered/);
  assert.throws(() => app.task('a b', () => 1), /invalid task name/);
  assert.throws(() => app.task('b', {}), /must be its handler/);
  assert.throws(() => app.start({ concurrency: 0 }), /concurrency must be/);
  assert.throws(() => app.start({ prefetchMs: 251 }), /prefetchMs must be a whole number from 1 to 250/);
  assert.throws(() => app.start({ queues: [] }), /queues is empty/);
  assert.throws(() => new Client({ address: 'ftp://127.0.0.1' }), /must start with http/);
  assert.throws(() => new Client({ address: 'http://127.0.0.1', tls: {} }), /is unencrypted/);
  assert.throws(() => new Client({ token: 'a\r\nb' }), /invalid characters/);
  writeFileSync('utf16.token', '\ufeffchr_1', 'utf16le');
  assert.throws(() => app.start({ tokenFile: 'utf16.token' }), /utf16.token must contain only the token, in ASCII or UTF-8/);
  assert.throws(() => new Snooze(NaN), RangeError);
  assert.throws(() => app.start({ queue: 'mail' }), /queue is not an option of a worker; .* queues/);
  assert.throws(() => app.start({ concurrency: '4' }), /but it is '4'/);
  assert.throws(() => new App({ namespaced: false, connection: {} }), /connection is not an option of an app/);
  assert.throws(() => app.start({ maxJobs: 5 }), /needs the option isolate/);
  assert.throws(() => app.start({ isolate: true }), /path of a script that calls app.run/);
  assert.throws(() => app.start({ tokenFile: 'no-such-file' }), /cannot read .*no-such-file/);
  assert.throws(() => app.task('c', { input: {} }, () => 1), /must be a Standard Schema/);
  assert.throws(() => app.task('c', { cron: '@daily' }, () => 1), /needs a name/);
  assert.throws(() => new Client('127.0.0.1:1'), /must be an object/);
  assert.throws(() => new Client({ address: 'http://a:b@127.0.0.1' }), /cannot contain credentials/);
});

withApp('errors and warnings name the default that caused them', async ({ task, remote, start }) => {
  const slow = task('send_invoice', (_, { signal }) => once(signal, 'abort'), { runTimeoutMs: 100 });
  await start().ready();
  await assert.rejects(slow.call(), /the option runTimeoutMs/);
  const job = await remote('send_invoce').submit();
  await until(() => job.result({ timeoutMs: 50 }).catch((error) => /has the task send_invoice/.test(error.message)));
  await job.cancel();

  const server = createWebServer((request, response) => {
    if (request.url.includes('j11')) return request.socket.destroy();
    response.writeHead(401, { 'content-type': 'application/json' }).end('{"code":"UNAUTHENTICATED","detail":"no"}');
  });
  await listen(server);
  const address = `127.0.0.1:${server.address().port}`;
  const failure = (id, options) => new Client({ address, callTimeoutMs: 300, ...options }).job(id).info().catch(String);
  assert.match(await failure('j11'), /list them all/);
  assert.doesNotMatch(await failure('j11', { address: [address, address] }), /list them all/);
  process.env.XDG_CONFIG_HOME = `${process.cwd()}/config`;
  assert.doesNotMatch(await failure('j12', { callTimeoutMs: 30_000 }), /chronos login/);
  mkdirSync('config/chronos', { recursive: true });
  writeFileSync('config/chronos/login', '');
  assert.match(await failure('j12', { callTimeoutMs: 30_000 }), /chronos login/);
  delete process.env.XDG_CONFIG_HOME;
});

withApp('trigger() passes declared parameters, whose names are not renamed', async ({ app, queue, task, start }) => {
  const repair = task('repair', (_, { params }) => params);
  const params = [{ name: 'account_id', type: 'PARAM_TYPE_INTEGER', required: true },
    { name: 'SCOPE', defaultValue: 'metadata', maxBytes: 8 }];
  const { spec } = await app.client.schedule(queue, '@manual', repair.request(), { params });
  assert.deepEqual([spec.params[1].defaultValue, spec.params[1].maxBytes], ['metadata', 8]);
  await assert.rejects(app.client.trigger(queue), /account_id.*is required/);
  await assert.rejects(app.client.trigger(queue, { account_id: '7', PATH: '/tmp' }), /PATH.*is not declared/);
  start();
  const job = app.client.job((await app.client.trigger(queue, { account_id: '7' })).id);
  const values = { account_id: '7', SCOPE: 'metadata' };
  assert.deepEqual([await job.result(), (await job.info()).params], [values, values]);
});

withApp('the options of a submit or a wait are not silently dropped', async ({ app, queue, task }) => {
  const one = task('one', (_, context) => context.progress(0, {}));
  await assert.rejects(one.submit(null, { idempotencyKey: 5 }), /idempotencyKey must be a string/);
  await assert.rejects(one.submit(null, { delayMs: NaN }), /delayMs must be a finite number/);
  await assert.rejects(one.submit(null, { retry: { times: Infinity } }), /times must be a finite number/);
  const lossy = [[{ a: [{ b: NaN }] }, 'NaN in the field b'], [-Infinity, '-Infinity'], [{ at: new Date(''), id: 1n }, 'an invalid Date in the field at']];
  for (const [input, found] of lossy) await assert.rejects(one.submit(input), new RegExp(`the input has ${found}, which JSON lacks`));
  await assert.rejects(one.submit(null, { attempts: 3 }), /attempts.*runTimeoutMs/);
  assert.match((await one.submitMany([1, 2], { attempts: 3 }).catch((error) => error)).message, /runTimeoutMs/);
  await assert.rejects(one.submit(null, { retry: NaN }), /retry must be a finite number/);
  await assert.rejects(run(app, one.request()), /must be a string/);
  const job = await one.submit(null, { queue: undefined, retry: { times: 0, delayMs: 1000 } });
  assert.equal((await job.info()).spec.queue, queue);
  assert.ok(!(await job.info()).spec.retry, '0 retries set no policy');
  await assert.rejects(job.result(5000), /must be an object/);
  await assert.rejects(job.wait({ timeout: 5000 }), /timeout is not an option of a wait/);
  const dependent = await one.submit(null, { after: [job.id] });
  await assert.rejects(dependent.runNow(), /is waiting for upstream job/);
  const delayed = await one.submit(null, { delayMs: 3_600_000 });
  await delayed.runNow();
  assert.equal((await delayed.info()).waitReason, 'WAIT_REASON_QUEUED');
  await delayed.cancel();
  await job.cancel();
  await assert.rejects(dependent.result(), new RegExp(`was cancelled: .*${job.id}`));
}, { strict: false });

test('a web page is reported on one line, with the address', async () => {
  const server = createWebServer((_, response) => response.end('<a>\r\n<b>'));
  await listen(server);
  const address = `127.0.0.1:${server.address().port}/path`;
  const message = `${address}: status 200 is not from the Chronos API: <a> <b>`;
  await assert.rejects(new Client({ address: `http://${address}` }).submit({ noop: {} }), { message });
});

withApp('a worker that the cluster rejects reports why', async ({ app, task }) => {
  task('a', () => 1);
  await assert.rejects(app.start({ name: 'not valid' }).ready(), { code: 'INVALID_ARGUMENT', message: /name/ });
});

test('a worker keeps a lifeline to each node, also if its poller has ended', { timeout: 60_000 }, async () => {
  const replies = [[200, '{"accepted":true}'], [200, '{}'], [404, '{}'], undefined];
  const lifelines = replies.map(() => []);
  let pollStatus = 200;
  const servers = replies.map((reply, i) => createWebServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const { socket, url } = request;
    const { cursor, port } = JSON.parse(await text(request));
    if (url.endsWith('/poll')) return response.writeHead(await sleep(20, pollStatus)).end('{"cursor":"c","worker_id":"w","level":9}');
    lifelines[i].push({ socket, isValid: cursor === 'c' && port === socket.remotePort });
    if (reply) response.writeHead(reply[0]).end(reply[1]);
  }));
  await Promise.all(servers.map(listen));
  const app = new App({ namespaced: false, address: servers.map((server) => `127.0.0.1:${server.address().port}`) });
  const logs = [];
  const state = () => lifelines.map((all) => all.at(-1)?.isValid && (all.at(-1).socket.readable ? 'open' : 'closed')).join();
  app.task('a', () => 1);
  const orderly = app.start({ log: (message) => logs.push(message) });
  await until(() => state() === 'open,closed,closed,open');
  lifelines[0][0].socket.end();
  await until(() => lifelines[0].length === 2);
  await orderly.stop();
  await until(() => state() === 'closed,closed,closed,closed');
  assert.deepEqual(logs, []);
  const rejected = app.start({ log: () => {} });
  await until(() => state() === 'open,closed,closed,open');
  pollStatus = 401;
  await assert.rejects(rejected.done);
  await sleep(200); // Nothing must happen.
  assert.equal(state(), 'open,closed,closed,open');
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

// After a full response, the next poll has no reports. With 1,000 jobs, it waits, so the reports need their own request.
for (const count of [1000, 2500]) {
  withApp(`a backlog of ${count} jobs that fills a response runs once`, async ({ task, start }) => {
    let calls = 0;
    const counted = task('counted', () => void calls++);
    const jobs = await counted.submitMany(Array.from({ length: count }));
    start({ concurrency: 3000 });
    await Promise.all(jobs.map((job) => job.result()));
    assert.equal(calls, count);
  });
}

// By default, the worker would prefetch none of these jobs, because it completes fewer than two in 30 ms.
withApp('prefetchMs enlarges the window, up to the option prefetch', async ({ task, start }) => {
  const slow = task('slow', () => sleep(30));
  const jobs = await slow.submitMany(Array.from({ length: 1000 }));
  const id = await start({ concurrency: 1, prefetchMs: 250, prefetch: 3 }).ready();
  const slots = await until(() => cli('worker', 'list').workers.find((worker) => worker.id === id && worker.slots > 1)?.slots);
  assert.ok(slots <= 4, `the worker has ${slots} slots`);
  await Promise.allSettled(jobs.map((job) => job.cancel()));
});

withApp('jobs with a rate for their key are prefetched', async ({ app, queue, task, start }) => {
  cli('queue', 'set', queue, '--rate-per-key', '10000/1m');
  const one = task('one', () => 1);
  const jobs = await Promise.all(Array.from({ length: 1000 }, () => one.submit(undefined, { limitKey: 'k' })));
  start({ concurrency: 1 });
  await Promise.all(jobs.map((job) => job.result()));
  const infos = await Promise.all(jobs.map((job) => app.client.info(job.id)));
  const spans = infos.map((info) => [info.startedAtMs, info.finishedAtMs]).sort((a, b) => a[0] - b[0] || a[1] - b[1]);
  assert.ok(spans.some(([began], i) => began < spans[i - 1]?.[1]));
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
  const server = createWebServer((_, response) => response.end(JSON.stringify('x'.repeat(1 << 20)))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const job = await app.client.submit({ http: { url: `http://127.0.0.1:${server.address().port}/` } });
  await assert.rejects(job.result(), { name: 'ResultUnusable', message: /1 MiB/ }).finally(() => server.close());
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

withApp('waits beyond the 64th share event streams, and each ends with its job', async ({ queue }) => {
  const followed = new Set();
  const server = createWebServer((request, response) => {
    const { url, method, headers } = request;
    const upstream = forward(`http://${process.env.CHRONOS_ADDRESS}${url}`, { method, headers }, (reply) => {
      if (reply.statusCode === 200) for (const [, id] of url.matchAll(/job_ids=(\w+)/g)) followed.add(id);
      reply.on('error', () => response.destroy()).pipe(response.writeHead(reply.statusCode, reply.headers));
    });
    request.pipe(upstream.on('error', () => response.destroy()));
    response.on('close', () => upstream.destroy());
  });
  await listen(server);
  const client = new Client({ address: `127.0.0.1:${server.address().port}` });
  const jobs = await client.submitMany(Array.from({ length: 700 }, () => ({ shell: 'true', queue, delayMs: 3_600_000 })));
  let ended = 0;
  const waits = jobs.map((job) => job.wait().finally(() => ended++));
  await until(() => jobs.slice(64).every(({ id }) => followed.has(id)));
  // An open stream wakes only its oldest wait without an event.
  for (const i of [699, 500, 300]) {
    await jobs[i].cancel();
    assert.equal((await waits[i]).id, jobs[i].id);
  }
  assert.equal(ended, 3);
  assert.equal((await jobs[500].wait({ timeoutMs: 0 })).state, 'JOB_STATE_CANCELLED');
  await client.cancelMany(jobs.map(({ id }) => id));
  assert.deepEqual(new Set((await Promise.all(waits)).map(({ state }) => state)), new Set(['JOB_STATE_CANCELLED']));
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
  await assert.rejects(run(app, task('big', () => 'x'.repeat(1048575)).request()), Final);
  const jobs = await capture(app, () => date.submitMany([{ a_b: 1 }, 2], { delayMs: 5 }));
  assert.deepEqual(jobs.map((job) => [job.task.input, job.delayMs]), [[{ a_b: 1 }, 5], [2, 5]]);
  await assert.rejects(capture(app, () => date.call()), /not possible during capture/);
}, { strict: false });

withApp('capture drops replaced jobs, and call() follows a replacement', async ({ app, task, start }) => {
  const echo = task('echo', (value) => value);
  const latest = (key, more) => ({ unique: { key, onConflict: 'UNIQUE_CONFLICT_REPLACE' }, ...more });
  const jobs = await capture(app, () => Promise.all([...'aba'].map((key, i) => echo.submit(i, latest(key)))));
  assert.deepEqual(jobs.map((job) => job.task.input), [1, 2]);
  start();
  const first = await echo.submit('first', latest('call', { delayMs: 3_600_000 }));
  // Most of these waits read their job periodically.
  const results = Array.from({ length: 80 }, () => first.result());
  results.push(echo.call('second', latest('call', { delayMs: 3_600_000 })));
  while (!(await first.info()).replacedBy) await sleep(5);
  await echo.submit('third', latest('call'));
  assert.deepEqual(new Set(await Promise.all(results)), new Set(['third']));
});

withApp('the test helpers run a batch, and misuse of a batch is rejected', async ({ app, task }) => {
  const check = task('check', (n, { position }) => (n ? position : Promise.reject(new Error('zero'))));
  const report = task('report', async () => {
    const found = [(await app.client.batch().progress()).failed];
    for await (const { result } of app.client.batch().members('JOB_STATE_COMPLETED')) found.push(result);
    return found;
  });
  const outcome = async (numbers, rule) => runBatch(app, await capture(app, () => app.client.submitBatch(
    numbers.map((n) => check.request(n)), report.request(null, { when: `DEPENDENCY_RULE_${rule}` }))));
  assert.deepEqual(await outcome([1, 0, 1], 'ALL_DONE'), [1, 0, 2]);
  await assert.rejects(outcome([0], 'ALL_SUCCESS'), /zero/);
  assert.equal(await outcome([1], 'ANY_FAILED'), null);
  const plan = task('plan', (names) => Promise.all(names.map((name) => app.client.submitBatch([], undefined, { name }))).then(() => {}));
  await capture(app, () => run(app, plan.request(['a', 'b'])));
  await assert.rejects(capture(app, () => run(app, plan.request(['a', 'a']))), /several batches/);
  await assert.rejects(run(app, report.request()), /depends on 0 batches/);
  await assert.rejects(app.client.submitBatch(Array(100_001).fill(check.request(1))), /at most 100,000/);
  await assert.rejects(app.client.submitBatch([check.request(1, { idempotencyKey: 'k' })]), /its own idempotencyKey/);
});

withApp('a request that is not JSON fails the whole call, or with partial only itself', async ({ app, queue, task }) => {
  const one = task('one', () => 1);
  for (const invalid of [one.request(globalThis), one.request(() => 1), one.request(1, { delayMs: NaN })]) {
    const { code, results } = await app.client.submitMany([one.request(), invalid]).catch((error) => error);
    assert.deepEqual([code, results[0].reason], ['INVALID_ARGUMENT', 'not-sent']);
  }
  assert.ok((await app.client.jobs({ queue }).next()).done);
  assert.ok((await one.submitMany([1, globalThis], { partial: true }).catch((error) => error)).results[0].id);
  const bad = [globalThis, { ids: new Set([1]) }, [new Map([[1, 2]])], 'x'.repeat(5e6)].map((input) => one.request(input));
  for (const last of [one.request(), one.request(null, { after: ['#0'] })]) {
    const { results } = await app.client.submitMany([one.request(), ...bad, last], { partial: true }).catch((error) => error);
    const alone = await Promise.all(bad.map((request) => app.client.submit(request).catch((error) => error)));
    assert.deepEqual(results.slice(1, -1), alone);
    assert.match(alone.join(), /circular[^]*has a Set.*has a Map.*5000002 bytes, and the limit is 256 KiB/);
    assert.ok(results[0].id && results.at(-1).id);
  }
}, { strict: false });

withApp('integers of any size keep their digits', async ({ app, queue, task, start }) => {
  const id = 1234567890123456789n;
  const value = { id, all: [-id, 2n ** 53n + 1n, 10n ** 30n], numbers: [2 ** 60, 1e21, 0.1 + 0.2], text: `\\"${id}\\` };
  const echo = task('echo', (input) => input);
  const inputs = task('inputs', (_, context) => Object.values(context.inputs));
  const collect = task('collect', async () => {
    for await (const result of app.client.batch().results()) return result;
  });
  start();
  const job = await echo.submit(value);
  const batch = await app.client.submitBatch([echo.request(value)], collect.request());
  const seen = [job.result(), echo.call(value), run(app, echo.request(value)), batch.callback.result()];
  seen.push((await job.wait()).result, (await job.info()).spec.task.input, ...(await inputs.call(null, { after: [job.id] })));
  assert.deepEqual(await Promise.all(seen), Array(7).fill(value));
  assert.equal(await app.client.call({ shell: `echo ${id} >"$CHRONOS_RESULT"`, name: queue }), id);
  for (const only of [id, -id, [id], [0.1 + 0.2, id], { id }]) assert.deepEqual(await run(app, echo.request(only)), only);
});

withApp("JSON.stringify accepts the SDK's objects, and the SDK still sends their integers", async ({ app, queue, task, start }) => {
  const id = 1234567890123456789n;
  const [echo, fail] = [task('echo', (input) => input), task('fail', () => JSON.parse('{'))];
  const context = task('context', (_, all) => JSON.stringify(all));
  const members = task('members', async () => JSON.stringify(await app.client.batch().members().next()));
  start();
  const batch = await app.client.submitBatch([echo.request({ id })], members.request());
  const schedule = await app.client.schedule(queue, '@manual', [{ name: 'a', job: echo.request([id]) }]);
  const info = await (await echo.submit(id)).wait();
  const objects = [info, info.spec, schedule, await (await app.client.trigger(queue)).wait(), await batch.members().next(),
    await fail.call({ id }).catch((error) => error), await capture(app, () => echo.submit(id))];
  const texts = await Promise.all([context.call(id), run(app, context.request(id)), batch.callback.result(),
    run(app, members.request(), { results: [id] })]);
  for (const json of [...objects.map((each) => JSON.stringify(each)), ...texts]) assert.ok(json.includes(`"${id}"`), json);
  assert.deepEqual([info.result, (await echo.call(info)).result], [id, id]);
}, { strict: false });

test('jobs that replace each other are stored in the order of the calls', async () => {
  const stored = [];
  let requests = 0;
  let second;
  const server = createWebServer(async (request, response) => {
    const body = JSON.parse(await text(request));
    if (requests++ === 0) {
      second = Promise.all([client.submit(job(2)), client.submitMany([job(3), job(4)]), client.submit(job(5))]);
      await client.submit({ task: { name: 'other', input: 0 } });
      return response.writeHead(503).end();
    }
    const results = (body.jobs ?? [body]).map(({ spec: { task: { input } } }) =>
      input === 3 ? { code: 14, message: 'later' } : { job_id: `j${stored.push(input)}` });
    response.end(JSON.stringify(body.jobs ? { results } : results[0]));
  });
  await listen(server);
  const client = new Client({ address: `127.0.0.1:${server.address().port}` });
  const job = (input) => ({ task: { name: 'sync', input }, unique: { key: 'u', onConflict: 'UNIQUE_CONFLICT_REPLACE' } });
  await client.submit(job(1));
  await assert.rejects(second, BatchError);
  await client.submit(job(6));
  assert.deepEqual(stored, [0, 1, 2, 4, 5, 6]);
});

withApp('the jobs of a key wait in the order of the calls', async ({ app, queue, task }) => {
  const ran = [];
  const options = { unique: { key: queue, onConflict: 'wait' } };
  const step = task('step', async (n) => {
    if (n === 0) for (const later of [1, 2]) await step.submit(later, options);
    ran.push(n);
  });
  const jobs = await Promise.all([3, 4, 5].map((n) => step.submit(n, options)));
  const blockers = await Promise.all(jobs.map(async (job) => (await app.client.info(job.id)).blockedBy));
  assert.deepEqual(blockers, ['', jobs[0].id, jobs[0].id]);
  await eager(app, () => step.submit(0, options));
  assert.deepEqual(ran, [0, 1, 2]);
});

withApp('a job in a batch has the same error as a single job', async ({ queue, task }) => {
  const one = task('one', () => 1);
  cli('queue', 'set', queue, '--max-pending', '1');
  await one.submit();
  const [alone, batch] = [await one.submit().catch((e) => e), await one.submitMany([1, 2]).catch((e) => e)];
  assert.deepEqual([alone.reason, batch.results[1]], ['queue-full', alone]);
});

withApp('middleware cannot hide a failure or skip a handler, and submits use copies', async ({ app, task, start }) => {
  const seen = [];
  const labels = { a: '1' };
  const one = task('one', (input) => (input === 'fail' ? JSON.parse('{') : currentContext().task), { labels });
  app.aroundTask(({ input }, next) => input !== 'skip' && next().catch((error) => seen.push(error.name)));
  app.aroundTask(async ({ input }, next) => {
    seen.push(await next());
    if (input === 'veto') throw new Final('vetoed');
  });
  app.aroundSubmit((requests, next) => ((requests[0].labels.b = '2'), next()));
  start();
  assert.deepEqual([await one.call(), await run(app, one.request()), currentContext()], ['one', 'one', undefined]);
  await assert.rejects(one.call('fail'), /SyntaxError/);
  await assert.rejects(one.call('veto'), /vetoed/);
  await assert.rejects(one.call('skip'), /without calling next/);
  assert.deepEqual(seen, ['one', 'one', 'SyntaxError', 'one', 'Final']);
  assert.deepEqual([(await (await one.submit()).wait()).spec.labels, labels], [{ a: '1', b: '2' }, { a: '1' }]);
});

withApp('concurrent handlers have separate logs, which include the console on request', async ({ task, start }) => {
  const talk = task('talk', async (word, { log }) => {
    console.error(word);
    await sleep(5);
    log('%s:', word, { n: 1 });
    process.stderr.write(Buffer.from(`${word}é\n`));
  });
  const outputs = async () => Promise.all((await talk.submitMany(['a', 'b'])).map(async (job) => (await job.wait()).outputText));
  const worker = start({ captureLogs: true });
  assert.deepEqual(await outputs(), ['a\na: { n: 1 }\naé\n', 'b\nb: { n: 1 }\nbé\n']);
  await worker.stop();
  start();
  assert.deepEqual(await outputs(), ['a: { n: 1 }\n', 'b: { n: 1 }\n']);
});

withApp('handlers that do not wait share an iteration of the event loop', async ({ task, start }) => {
  let iteration = 0;
  const jobs = await task('count', async () => (setImmediate(() => iteration++), iteration)).submitMany(Array(100).fill());
  start({ concurrency: 100 });
  assert.ok(new Set(await Promise.all(jobs.map((job) => job.result()))).size < jobs.length);
});

withApp('a synchronization names the schedule that is invalid', async ({ app, queue }) => {
  app.schedule(queue, 'sometimes', { noop: {} });
  await assert.rejects(app.syncSchedules(), { code: 'INVALID_ARGUMENT', message: new RegExp(`^schedule ${queue}: `) });
});

withApp('a list of schedules rejects an undefined label instead of listing all', async ({ app }) => {
  await assert.rejects(app.client.schedules({ labels: { customer: undefined } }).next(), { code: 'INVALID_ARGUMENT', message: /customer/ });
});

withApp('a synchronization leaves a schedule that a file has taken over', async ({ app, queue }) => {
  await app.client.schedule(queue, '0 3 1 1 *', { noop: {} }, { labels: { 'chronos.app': queue }, source: 'file:shop.yaml' });
  assert.deepEqual(await app.syncSchedules(), { created: [], updated: [], deleted: [] });
  assert.match(JSON.stringify(cli('schedule', 'get', queue)), /shop\.yaml/);
});

withApp('a worker waits for a synchronization that starts just after it', async ({ app, task, start, logs }) => {
  task('purge', () => 1, { cron: '0 3 1 1 *' });
  const worker = start();
  await sleep(200);
  await app.syncSchedules();
  await worker.ready();
  assert.deepEqual(logs, []);
});

withApp('a task declares its schedule, and a dry run changes nothing', async ({ app, queue, task }) => {
  task('reports/purge', () => 1, { cron: '0 3 1 1 *', timeZone: 'Europe/Berlin' });
  const name = `${queue}.reports-purge`;
  for (const dryRun of [true, false]) {
    assert.deepEqual(await app.syncSchedules({ dryRun }), { created: [name], updated: [], deleted: [] });
  }
  assert.match(JSON.stringify(cli('schedule', 'get', name)), /Europe\/Berlin/);
  assert.deepEqual((await new App({ namespaced: false, name: queue }).syncSchedules({ pruneWholeSource: true })).deleted, [name]);
});

withApp('a log function that throws does not end the process', async ({ task, start }) => {
  const hang = task('hang', () => new Promise(() => {}));
  start({ log: () => JSON.parse('{') });
  await assert.rejects(hang.call(undefined, { runTimeoutMs: 50, killGraceMs: 50 }), /did not stop/);
});

test('calls end although they wait behind others for a node that never responds', { timeout: 60_000 }, async () => {
  const server = createServer((socket) => socket.on('error', () => {}));
  await listen(server);
  const address = `127.0.0.1:${server.address().port}`;
  // If each call had its timeout only after the earlier ones, these would exceed the limit of the case.
  const client = new Client({ address, callTimeoutMs: 1000 });
  const calls = [client.submitMany(Array(5000).fill({ noop: {} })), client.call({ noop: {} })];
  for (let i = 0; i < 5000; i++) calls.push(client.job('j1').info(), client.submit({ noop: {} }));
  for (const { reason } of await Promise.allSettled(calls)) assert.match(reason.code, /UNAVAILABLE|DEADLINE_EXCEEDED/);
  const patient = new Client({ address, callTimeoutMs: 3_600_000 });
  await Promise.all([
    assert.rejects(patient.job('j1').result({ timeoutMs: 10 }), WaitTimeout),
    assert.rejects(patient.run('j1').wait({ timeoutMs: 10 }), WaitTimeout),
    assert.rejects(patient.call({ noop: {} }, { timeoutMs: 10 }), { code: 'UNAVAILABLE' }),
  ]);
});

test('a request has its whole timeout on a connection that was used before', async () => {
  let requests = 0;
  const server = createWebServer((_, response) => requests++ === 0 && response.end('{"job_id":"j1"}'));
  await listen(server);
  const client = new Client({ address: `127.0.0.1:${server.address().port}`, callTimeoutMs: 1000 });
  await client.submit({ noop: {} }).catch(() => undefined);
  await sleep(300);
  const [before, start] = [requests, performance.now()];
  await assert.rejects(client.submit({ noop: {} }), { code: 'UNAVAILABLE' });
  assert.ok(performance.now() - start >= 1000 && requests <= before + 1);
});

withApp('the timer of an idle connection does not keep the process alive', async ({ launch }) => {
  const program = launch(['-e', `new (require('chronos-tasks').Client)().submit({ noop: {} })
    .then(() => console.log('active:', process.getActiveResourcesInfo().includes('Timeout')))`, '--input-type=commonjs']);
  await until(() => program.output.includes('active:'));
  assert.deepEqual([program.output, await program.exit], ['active: false\n', 0]);
});

withApp('a report arrives if its waiting poll loses its response', async ({ queue, remote }) => {
  let faults = 0;
  const server = createWebServer(async (request, response) => {
    const body = await text(request);
    const isFaulty = body.includes('"report_wait_ms"');
    const options = { method: 'POST', body, headers: { 'Content-Type': 'application/json' } };
    const reply = await fetch(`http://${process.env.CHRONOS_ADDRESS}${request.url}`, options);
    const output = await reply.text();
    faults += isFaulty;
    response.writeHead(isFaulty ? 503 : reply.status).end(output);
  });
  await listen(server);
  const app = new App({ namespaced: false, address: `127.0.0.1:${server.address().port}` });
  app.task('attempt', (_, { attempt }) => attempt);
  const worker = app.start({ queues: [queue] });
  try {
    await until(async () => (assert.equal(await remote('attempt').call(), 1), faults > 0));
  } finally {
    await worker.stop();
  }
});

/** Starts a server that responds with `respond(body)`, and advances the clock of its client by `stepMs` each time. */
async function slowServer(t, stepMs, respond) {
  const { now } = Object.getPrototypeOf(performance);
  let skippedMs = 0;
  Object.defineProperty(performance, 'now', { value: () => now.call(performance) + skippedMs, configurable: true });
  t.after(() => delete performance.now);
  const server = createWebServer(async (request, response) => {
    const body = JSON.parse((await text(request)) || '{}');
    skippedMs += stepMs;
    response.end(JSON.stringify(respond(body)));
  });
  await listen(server);
  return { address: `127.0.0.1:${server.address().port}`, callTimeoutMs: 600_000 };
}

test('each request of a large batch has the whole timeout', async (t) => {
  const client = new Client(await slowServer(t, 400_000, ({ jobs }) => ({ results: jobs.map(() => ({ job_id: 'j1' })) })));
  assert.equal((await client.submitMany(Array(5000).fill({ noop: {} }))).length, 5000);
});

test('a large batch ends once a request has timed out', async (t) => {
  let requests = 0;
  const unavailable = ({ jobs }) => (requests++, { results: jobs.map(() => ({ code: 14, message: 'no leader' })) });
  const client = new Client(await slowServer(t, 400_000, unavailable));
  await assert.rejects(client.submitMany(Array(5000).fill({ noop: {} })), /5000 of 5000 submits failed/);
  assert.equal(requests, 2);
});

test('a job of a batch is not repeated before the delay that the node specifies', async (t) => {
  const times = [];
  const busy = { code: 8, reason: 'busy', message: 'busy', retry_after_ms: 300 };
  const respond = ({ jobs }) => ({ results: jobs.map(() => (times.push(performance.now()) > 2 ? { job_id: 'j1' } : busy)) });
  await new Client(await slowServer(t, 0, respond)).submitMany([{ noop: {} }, { noop: {} }]);
  assert.ok(times[2] - times[1] > 250, 'load can only lengthen this delay');
});

test('a token file is read again after a rejection, and an empty file is ignored', async () => {
  let valid = 'old';
  const server = createWebServer(({ headers }, response) => {
    response.writeHead(headers.authorization === `Bearer ${valid}` ? 200 : 401).end('{"job_id":"j1"}');
  });
  await listen(server);
  const client = new Client({ address: `127.0.0.1:${server.address().port}`, tokenFile: 'token' });
  await assert.rejects(client.submit({ noop: {} }), /cannot read .*token/);
  writeFileSync('token', 'old\n');
  await client.submit({ noop: {} });
  writeFileSync('token', '');
  const warning = once(process, 'warning');
  valid = 'new';
  await assert.rejects(client.submit({ noop: {} }), { status: 401 });
  assert.match((await warning)[0].message, /keeping the previous credentials.*is empty/);
  writeFileSync('token', 'new\n');
  assert.equal((await client.submit({ noop: {} })).id, 'j1');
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
  });
  await listen(server);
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
