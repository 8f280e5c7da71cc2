// Measures a task queue for tools/peers.py. One process is both producer and worker.
//
//     node_load.mjs SYSTEM ADDRESSES CONCURRENCY JOBS [WARM_UP_JOBS]   prints {"per_s": ...}
//     node_load.mjs SYSTEM ADDRESSES start|result                      prints {"p50_us": ...} for each block
//
// SYSTEM is chronos, bullmq or graphile. Each job adds two numbers, and must run exactly once. By default, an additional
// quarter of the jobs runs first and is not measured. If CONCURRENCY is `default`, the Chronos worker has no options.
//
// The variable INPUT_FILE names a JSON array, whose elements are added to the inputs in turn. The output then includes the time
// to encode and decode one of them.
//
// The variable PRODUCERS is the number of outstanding bulk submits, and WORKER_OPTIONS a JSON object with further options
// of the Chronos worker. With chronos:DIRECTORY as SYSTEM, the SDK in that directory is used, without these options.
//
// If ADDRESSES ends with @DIRECTORY, Chronos is reached with the CA and the tokens of `chronos credentials`.
//
// The second form measures the time from a submit to the start of the handler or to the result, for one job at a time.
// Each line of its standard input has the number of jobs in a block, and the milliseconds to wait before each start.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const BATCH_JOBS = 500;
const PRODUCERS = Number(process.env.PRODUCERS ?? 1);
const pads = process.env.INPUT_FILE && JSON.parse(readFileSync(process.env.INPUT_FILE, 'utf8'));

/** Counts events, and wakes one waiting caller at a given count. */
class Counter {
  count = 0;

  add() {
    if (++this.count === this.goal) this.wake(performance.now());
  }

  /** If it has to wait, returns the time of the last event. */
  async reach(goal) {
    this.goal = goal;
    if (this.count < goal) return new Promise((resolve) => (this.wake = resolve));
  }
}

const handled = new Counter();
const runs = []; // The handler has run this many times for each job.
const nextInput = () => ({ a: runs.push(0) - 1, b: 1, pad: pads?.[runs.length % pads.length] });

async function add({ a, b }) {
  runs[a]++;
  handled.add();
  return a + b;
}

async function chronos(target, concurrency) {
  const { App } = await import(`${otherSdk ?? '../../../sdk/typescript'}/dist/index.mjs`);
  const [address, credentials] = target.split(/@(.*)/);
  const read = (name) => credentials && readFileSync(`${credentials}/${name}`, 'utf8').trim();
  const [ca, token] = [read('ca.crt'), read('admin-token')];
  const app = new App({ namespaced: false, edition: 2, address, token, tls: ca && { ca } }); // The SDK of 0.9.0 needs the edition.
  const task = app.task('add', add);
  const more = otherSdk ? {} : JSON.parse(process.env.WORKER_OPTIONS ?? '{}');
  const worker = app.start({ concurrency, token: read('worker-token'), ...more });
  const status = `${ca ? 'https' : 'http'}://${address.split(',')[0]}/v1/cluster`;
  const options = ca ? { ca, headers: { authorization: `Bearer ${token}` } } : {};
  const get = () => new Promise((resolve, reject) => (ca ? https : http).get(status, options, resolve).on('error', reject));
  const completed = async () => (await json(await get())).jobs_completed;
  const before = await completed();
  await worker.ready();
  return {
    submit: (input) => task.submit(input),
    submitMany: (inputs) => task.submitMany(inputs),
    call: (input) => task.call(input),
    async acknowledged(count) {
      while ((await completed()) < before + count) await sleep(1);
    },
    stop: () => worker.stop(),
  };
}

/** It has the settings of graphile-worker's performance page, which include the concurrency. */
async function graphile(connectionString, _, mode) {
  process.env.NO_LOG_SUCCESS = '1';
  const { Logger, makeWorkerUtils, run } = await import('graphile-worker');
  const worker = {
    connectionString,
    concurrentJobs: 24,
    maxPoolSize: 25,
    localQueue: { size: 500 },
    completeJobBatchDelay: 0,
    failJobBatchDelay: 0,
  };
  const logger = new Logger(() => (level, message) => ['error', 'warning'].includes(level) && console.error(message));
  const options = { preset: { worker }, logger, noHandleSignals: true };
  const producer = await makeWorkerUtils(options);
  await producer.migrate();
  const query = async (text) => (await producer.withPgClient((client) => client.query(text))).rows;
  const submitMany = (inputs) => producer.addJobs(inputs.map((payload) => ({ identifier: 'add', payload })));
  // The planner needs the statistics of a table that has jobs, which autovacuum would supply in production.
  if (mode !== 'start') {
    await submitMany(Array.from({ length: 10 * BATCH_JOBS }, nextInput));
    await query('VACUUM ANALYZE');
  }
  const runner = await run({ ...options, taskList: { add: (payload) => add(payload).then(() => {}) } });
  return {
    submit: (input) => producer.addJob('add', input),
    submitMany,
    // A job is deleted when it completes. Reading from the newest one skips most of the deleted rows.
    async acknowledged() {
      while ((await query('SELECT id FROM graphile_worker._private_jobs ORDER BY id DESC LIMIT 1')).length) await sleep(1);
    },
    stop: () => runner.stop().then(() => producer.release()),
  };
}

async function bullmq(address, concurrency, mode) {
  const { Queue, QueueEvents, Worker } = await import('bullmq');
  const [host, port] = address.split(':');
  const options = { connection: { host, port: Number(port) } };
  const queue = new Queue('bench', options);
  const worker = new Worker('bench', ({ data }) => add(data), { ...options, concurrency: concurrency ?? 4 });
  // Reading the events would only slow down a measurement of throughput.
  const events = mode === 'result' ? new QueueEvents('bench', options) : undefined;
  const completed = new Counter();
  worker.on('completed', () => completed.add());
  await Promise.all([queue, worker, events].map((part) => part?.waitUntilReady()));
  return {
    submitMany: (inputs) => queue.addBulk(inputs.map((data) => ({ name: 'add', data }))),
    call: async (input) => (await queue.add('add', input)).waitUntilFinished(events),
    acknowledged: (count) => completed.reach(count),
    stop: () => Promise.all([queue, worker, events].map((part) => part?.close())),
  };
}

/** Waits until the server has acknowledged every result. */
async function finish(system) {
  await handled.reach(runs.length);
  await system.acknowledged(runs.length);
}

function verify() {
  assert.equal(runs.findIndex((count) => count !== 1), -1, 'each job must run exactly once');
}

async function throughput(system, jobs, warmUpJobs) {
  const run = async (count) => {
    const start = performance.now();
    const end = runs.length + count;
    const produce = async () => {
      while (runs.length < end) await system.submitMany(Array.from({ length: Math.min(BATCH_JOBS, end - runs.length) }, nextInput));
    };
    await Promise.all(Array.from({ length: PRODUCERS }, produce));
    await finish(system);
    return (count * 1000) / (performance.now() - start);
  };
  await run(warmUpJobs);
  const per_s = await run(jobs);
  verify();
  return { per_s, round_trip_us: pads && roundTripUs() };
}

function roundTripUs() {
  const start = process.threadCpuUsage();
  for (const pad of pads) JSON.parse(Buffer.from(JSON.stringify(pad)).toString());
  const { user, system } = process.threadCpuUsage(start);
  return (user + system) / pads.length;
}

// Each function runs one job, and returns its latency in milliseconds.
const latencies = {
  async start(system, pauseMs) {
    await sleep(pauseMs); // The worker first completes the previous job.
    const [input, start] = [nextInput(), performance.now()];
    const [handledAt] = await Promise.all([handled.reach(runs.length), system.submit(input)]);
    return handledAt - start;
  },
  async result(system) {
    const [input, start] = [nextInput(), performance.now()];
    assert.equal(await system.call(input), input.a + input.b);
    return performance.now() - start;
  },
};

async function block(system, latency, jobs, pauseMs) {
  const times = [];
  while (times.length < jobs) times.push((await latency(system, pauseMs)) * 1000);
  await finish(system);
  verify();
  return { p50_us: times.sort((x, y) => x - y)[jobs >> 1] };
}

const [client, address, mode, jobs, warmUpJobs = jobs >> 2] = process.argv.slice(2);
const [name, otherSdk] = client.split(/:(.*)/);
const latency = latencies[mode];
const system = await { chronos, bullmq, graphile }[name](address, latency || mode === 'default' ? undefined : Number(mode), mode);
const print = (figures) => console.log(JSON.stringify(figures));
if (latency) for await (const line of createInterface(process.stdin)) print(await block(system, latency, ...line.split(' ').map(Number)));
else print(await throughput(system, Number(jobs), Number(warmUpJobs)));
await system.stop();
