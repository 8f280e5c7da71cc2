// Measures a batch with a callback for tools/peers.py. One process is both producer and worker.
//
//     node_batch.mjs MODE ADDRESSES JOBS ROUNDS SERVER_PID...   prints {"per_s": ..., "cpu_us": ...}
//
// MODE is `batch` for submitBatch, `plain` for the same jobs without a batch, or `bullmq` for a flow. Each job adds two
// numbers. One more round runs first and is not measured. cpu_us is the CPU time of the servers and this process for
// each job.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const CONCURRENCY = 256;
const TICK_US = 10_000; // the unit of the times in /proc
const [mode, address, jobs, rounds, ...pids] = process.argv.slice(2);
const inputs = Array.from({ length: Number(jobs) }, (_, a) => ({ a, b: 1 }));
let handled = 0;
let onHandled;
let onCallback;

async function add({ a, b }) {
  if (++handled % inputs.length === 0) onHandled?.();
  return a + b;
}

async function chronos() {
  const { App } = await import('../../../sdk/typescript/dist/index.mjs');
  const app = new App({ namespaced: false, address });
  const member = app.task('add', add);
  const callback = app.task('report', () => onCallback());
  const worker = app.start({ concurrency: CONCURRENCY });
  await worker.ready();
  const status = async () => (await fetch(`http://${address.split(',')[0]}/v1/cluster`)).json();
  const requests = () => inputs.map((input) => member.request(input));
  return {
    // The key makes the call safe to repeat, as it is in a planning task.
    batch: (round) => app.client.submitBatch(requests(), callback.request(), { idempotencyKey: `round ${round}` }),
    async plain() {
      await Promise.all([new Promise((resolve) => (onHandled = resolve)), app.client.submitMany(requests())]);
      while ((await status()).jobs_completed < handled) await sleep(1);
      onCallback();
    },
    stop: () => worker.stop(),
  };
}

async function bullmq() {
  const { FlowProducer, Worker } = await import('bullmq');
  const [host, port] = address.split(':');
  const connection = { host, port: Number(port) };
  const handler = async ({ name, data }) => (name === 'add' ? add(data) : onCallback());
  const parts = [new FlowProducer({ connection }), new Worker('bench', handler, { connection, concurrency: CONCURRENCY })];
  await Promise.all(parts.map((part) => part.waitUntilReady()));
  const children = () => inputs.map((data) => ({ name: 'add', queueName: 'bench', data }));
  return {
    bullmq: () => parts[0].add({ name: 'report', queueName: 'bench', children: children() }),
    stop: () => Promise.all(parts.map((part) => part.close())),
  };
}

// The totals of a process include its threads that have exited, unlike the files of its threads.
function serverMicroseconds(pid) {
  const [utime, stime] = readFileSync(`/proc/${pid}/stat`, 'ascii').split(') ').at(-1).split(' ').slice(11, 13);
  return (Number(utime) + Number(stime)) * TICK_US;
}

function cpuMicroseconds() {
  const { user, system } = process.cpuUsage();
  return pids.reduce((sum, pid) => sum + serverMicroseconds(pid), user + system);
}

const system = await (mode === 'bullmq' ? bullmq : chronos)();
async function run(round) {
  await Promise.all([new Promise((resolve) => (onCallback = resolve)), system[mode](round)]);
  assert.equal(handled, (round + 1) * inputs.length, 'the callback must start after all members have run once');
}

await run(0);
const [start, cpuStart] = [performance.now(), cpuMicroseconds()];
for (let round = 1; round <= Number(rounds); round++) await run(round);
const total = inputs.length * Number(rounds);
console.log(JSON.stringify({ per_s: (total * 1000) / (performance.now() - start), cpu_us: (cpuMicroseconds() - cpuStart) / total }));
await system.stop();
