/* The counterpart of sdk_app.py for the TypeScript SDK of the previous release. It runs the task `node`.
 * Usage: [APP_NAME=NAME] node sdk_app.js DIRECTORY SDK */
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const [directory, sdk] = process.argv.slice(2);
const { App } = require(sdk);

const name = process.env.APP_NAME;
const app = new App({ callTimeoutMs: 60_000, ...(name && { name, edition: 2 }) });
const double = app.task('node', async ({ n, ledger }, context) => {
  for (const event of ['start', 'end']) {
    fs.appendFileSync(ledger, `${event} task ${context.jobId} -\n`);
    await sleep(100);
  }
  return 2 * n;
});

async function main() {
  const worker = app.start();
  const ledger = `${directory}/ledger`;
  while (!fs.existsSync(`${directory}/finish-tasks`)) {
    const jobs = [await double.submit({ n: 1, ledger }),
      ...await app.remoteTask(name ? `${name}:python` : 'python').submitMany([2, 3].map((n) => ({ n, ledger })))];
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result({ timeoutMs: 60_000 }))), [2, 4, 6]);
    console.log(jobs.map((job) => job.id).join(' '));
    await sleep(500);
  }
  console.log('done');
  await once(process.stdin.resume(), 'end'); // The other application may still need this worker.
  await worker.stop();
}

main();
