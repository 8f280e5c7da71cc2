// Measures the saves of running jobs for tools/peers.py. One process is both producer and worker.
//
//     node_saves.mjs chronos|bullmq ADDRESSES JOBS SECONDS   prints {"per_s": ...}
//
// All jobs run at the same time, and each saves a cursor, waits for the acknowledgement, and saves the next one. A
// warm-up of one second is not measured. The jobs then fail, and each must have stored its last acknowledged cursor.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

const WARM_UP_MS = 1000;
const [client, address, jobs, seconds] = process.argv.slice(2);
const concurrency = Number(jobs);
/** The last acknowledged cursor of each job. */
const rows = Array(concurrency).fill(0);
let isOver = false;

async function saveRows(index, save) {
  while (!isOver) {
    await save({ index, row: rows[index] + 1 });
    rows[index]++;
  }
  throw new Error('a failed job keeps its cursor');
}

async function chronos() {
  const { App } = await import('../../../sdk/typescript/dist/index.mjs');
  const app = new App('bench', { address });
  const task = app.task('saves', ({ index }, { save }) => saveRows(index, save));
  const worker = app.start({ concurrency });
  const submitted = await task.submitMany(rows.map((_, index) => ({ index })));
  return async () => {
    await worker.stop();
    return Promise.all(submitted.map(async (job) => (await job.info()).checkpoint.value.row));
  };
}

async function bullmq() {
  const { Queue, Worker } = await import('bullmq');
  const [host, port] = address.split(':');
  const connection = { host, port: Number(port) };
  const queue = new Queue('bench', { connection });
  const worker = new Worker('bench', (job) => saveRows(job.data.index, (data) => job.updateData(data)), { connection, concurrency });
  const submitted = await queue.addBulk(rows.map((_, index) => ({ name: 'saves', data: { index } })));
  return async () => {
    await worker.close();
    const stored = await Promise.all(submitted.map(async ({ id }) => (await queue.getJob(id)).data.row));
    await queue.close();
    return stored;
  };
}

const total = () => rows.reduce((sum, row) => sum + row);
const finish = await { chronos, bullmq }[client]();
while (rows.includes(0)) await sleep(10);
await sleep(WARM_UP_MS);
const [start, before] = [performance.now(), total()];
await sleep(1000 * Number(seconds));
const perSecond = ((total() - before) * 1000) / (performance.now() - start);
isOver = true;
assert.deepEqual(await finish(), rows);
console.log(JSON.stringify({ per_s: perSecond }));
