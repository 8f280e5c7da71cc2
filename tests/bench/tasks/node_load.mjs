// Measures Chronos' TypeScript SDK or BullMQ for tools/peers.py. One process is both producer and worker.
//
//     node_load.mjs chronos|bullmq ADDRESSES CONCURRENCY JOBS [WARM_UP_JOBS]   prints {"per_s": ...}
//     node_load.mjs chronos|bullmq ADDRESSES latency JOBS                      prints {"p50_us": ..., "p99_us": ...}
//
// Each job adds two numbers. By default, an additional quarter of the jobs runs first and is not measured. The variable
// INPUT_BYTES adds that much text to each input.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

const BATCH_JOBS = 500;
const pad = process.env.INPUT_BYTES && randomBytes(process.env.INPUT_BYTES / 2).toString('hex');

/** Counts events, and wakes one waiting caller at a given count. */
class Counter {
  count = 0;

  add() {
    if (++this.count === this.goal) this.wake();
  }

  async reach(goal) {
    this.goal = goal;
    if (this.count < goal) await new Promise((resolve) => (this.wake = resolve));
  }
}

async function chronos(address, concurrency) {
  const { App } = await import('../../../sdk/typescript/dist/index.mjs');
  const app = new App({ address });
  const handled = new Counter();
  const add = app.task('add', async ({ a, b }) => (handled.add(), a + b));
  const worker = app.start({ concurrency });
  const status = `http://${address.split(',')[0]}/v1/cluster`;
  const completed = async () => (await (await fetch(status)).json()).jobs_completed;
  const before = await completed();
  await worker.ready();
  return {
    submitMany: (inputs) => add.submitMany(inputs),
    call: (input) => add.call(input),
    async acknowledged(count) {
      await handled.reach(count);
      while ((await completed()) < before + count) await sleep(1);
    },
    stop: () => worker.stop(),
  };
}

async function bullmq(address, concurrency, needsEvents) {
  const { Queue, QueueEvents, Worker } = await import('bullmq');
  const [host, port] = address.split(':');
  const options = { connection: { host, port: Number(port) } };
  const queue = new Queue('bench', options);
  const worker = new Worker('bench', async ({ data }) => data.a + data.b, { ...options, concurrency });
  // Reading the events would only slow down a measurement of throughput.
  const events = needsEvents ? new QueueEvents('bench', options) : undefined;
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

async function throughput(system, jobs, warmUpJobs) {
  let submitted = 0;
  const run = async (count) => {
    const start = performance.now();
    for (const end = submitted + count; submitted < end; ) {
      const length = Math.min(BATCH_JOBS, end - submitted);
      await system.submitMany(Array.from({ length }, () => ({ a: submitted++, b: 1, pad })));
    }
    await system.acknowledged(submitted);
    return (count * 1000) / (performance.now() - start);
  };
  await run(warmUpJobs);
  return { per_s: await run(jobs) };
}

async function latency(system, jobs) {
  const times = [];
  for (let a = -(jobs >> 2); a < jobs; a++) {
    const start = performance.now();
    assert.equal(await system.call({ a, b: 1 }), a + 1);
    if (a >= 0) times.push((performance.now() - start) * 1000);
  }
  times.sort((x, y) => x - y);
  return { p50_us: times[jobs >> 1], p99_us: times[Math.floor(jobs * 0.99)] };
}

const [name, address, mode, jobs, warmUpJobs = jobs >> 2] = process.argv.slice(2);
const isLatency = mode === 'latency';
const system = await { chronos, bullmq }[name](address, isLatency ? 4 : Number(mode), isLatency);
console.log(JSON.stringify(await (isLatency ? latency : throughput)(system, Number(jobs), Number(warmUpJobs))));
await system.stop();
