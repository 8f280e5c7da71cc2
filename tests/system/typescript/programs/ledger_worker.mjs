// A worker whose task has ten stages, and records each event in the file LEDGER, outside of the cluster.
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { App } from 'chronos-tasks';

const STAGES = 10;
const ledger = openSync(process.env.LEDGER, 'a');
const app = new App('ledger');

async function run({ key }, { stage, fencingToken, signal }) {
  const tokens = [];
  for (let i = 0; i < STAGES; i++) {
    const record = (event) => writeSync(ledger, `${event} ${key} ${i} ${fencingToken} ${process.pid}\n`);
    tokens.push(await stage(`s${i}`, async () => {
      record('start');
      await sleep(Number(process.env.STAGE_MS), undefined, { signal });
      record('done');
      return fencingToken;
    }));
    record('saved');
  }
  return tokens;
}

app.task('run', run);
app.task('resumable', { resumable: true }, run);

await app.run({ concurrency: Number(process.env.CONCURRENCY) });
