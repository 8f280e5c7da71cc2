/* The TypeScript SDK's counterpart of ledger_app.py. Usage: node ledger_app.cjs SDK_DIRECTORY */
'use strict';
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const { App } = require(process.argv[2]);
const { LEDGER } = process.env;
const app = new App({ name: 'typescript', edition: 2 }); // The upgrade tests also run this with the SDK of release 0.9.0.

app.task('work', async ({ key }) => {
  const record = (event) => fs.appendFileSync(LEDGER, `${event} ${key} ${Date.now() / 1000}\n`);
  record('start');
  while (key.startsWith('held') && !fs.existsSync(`${LEDGER}.release`)) await sleep(500);
  record('end');
});

app.task('large', () => sleep(500, 'x'.repeat(10_000)));

app.start();
