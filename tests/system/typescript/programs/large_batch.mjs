// The application of test_large_batch.py: a planning task, its members and their callback.
//
//     large_batch.mjs MEMBERS DIRECTORY   runs a worker, submits the planning task and prints the callback's result
//
// The last member waits for the file DIRECTORY/gate. Each attempt of the callback appends a line to DIRECTORY/callbacks.
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { App } from 'chronos-tasks';

const [count, directory] = [Number(process.argv[2]), process.argv[3]];
const app = new App({ namespaced: false, callTimeoutMs: 600_000 });

const double = app.task('double', async (n) => {
  while (n === count - 1 && !existsSync(`${directory}/gate`)) await sleep(20);
  return 2 * n;
});

const report = app.task('report', async (_, context) => {
  appendFileSync(`${directory}/callbacks`, `${context.jobId}\n`);
  let inOrder = 0;
  for await (const result of app.client.batch().results()) inOrder += Number(result === 2 * inOrder);
  return inOrder;
});

// The first attempt fails after its submit.
const plan = app.task('plan', { retry: { times: 1, delayMs: 10 } }, async (_, context) => {
  const batch = await app.client.submitBatch(Array.from({ length: count }, (_, n) => double.request(n)), report.request());
  if (context.failures === 0) throw new Error('boom');
  return batch.callback.id;
});

const worker = app.start({ concurrency: 256 });
console.log(await app.client.job(await plan.call()).result());
await worker.stop();
