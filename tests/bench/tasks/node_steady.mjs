// Keeps a cluster under a lasting load for tools/steady.py. One process is both producer and worker.
//
//     node_steady.mjs ADDRESSES PERIODS PERIOD_SECONDS
//
// After each period it prints {"jobs": ..., "per_s": ..., "p99_ms": ..., "ticks": ..., "late_ms": ...}. The latency is from
// the start of a submit to the start of the handler. The lateness of a tick also ends at its handler, and is the period's
// maximum.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { App } from '../../../sdk/typescript/dist/index.mjs';

const BATCH_JOBS = 500;
const OUTSTANDING_JOBS = 4000;
const LATENCY_MS_MAX = 60_000;

const [address, periods, seconds] = process.argv.slice(2);
const newPeriod = () => ({ start: performance.now(), jobs: 0, byMs: new Uint32Array(LATENCY_MS_MAX), late: [] });
let period = newPeriod();
let outstanding = 0;
let wake;
let stopping = false;

const app = new App({ namespaced: false, address });
const add = app.task('add', ({ a, at }) => {
  period.jobs++;
  period.byMs[Math.min(Math.floor(performance.now() - at), LATENCY_MS_MAX - 1)]++;
  if (--outstanding <= OUTSTANDING_JOBS - BATCH_JOBS) wake?.();
  return a + 1;
});
// The runs of the schedule have their own worker, so that they do not wait behind the load.
const clock = new App({ namespaced: false, address });
const tick = clock.task('tick', (_, context) => void period.late.push(Date.now() - context.tickMs));
const workers = [app.start({ concurrency: 256 }), clock.start()];
await Promise.all(workers.map((worker) => worker.ready()));
await clock.client.schedule('every-second', '@every 1s', tick.request(null));

async function produce() {
  while (!stopping) {
    while (outstanding > OUTSTANDING_JOBS - BATCH_JOBS) await new Promise((resolve) => (wake = resolve));
    outstanding += BATCH_JOBS;
    const at = Math.round(performance.now() - 0.5);
    await add.submitMany(Array.from({ length: BATCH_JOBS }, (_, a) => ({ a, at })));
  }
}

const keyed = () => add.submit({ a: 0, at: 0 }, { idempotencyKey: 'submitted-before-the-load' });
outstanding++;
const first = await keyed();
await first.result();
const producing = produce();
period = newPeriod();
for (let i = 0; i < Number(periods); i++) {
  await sleep(seconds * 1000);
  const { start, jobs, byMs, late } = period;
  let seen = 0;
  period = newPeriod();
  console.log(
    JSON.stringify({
      jobs,
      per_s: (jobs * 1000) / (period.start - start),
      p99_ms: byMs.findIndex((count) => (seen += count) >= jobs * 0.99) + 1,
      ticks: late.length,
      late_ms: Math.max(0, ...late),
    }),
  );
}
stopping = true;
await producing;
while (outstanding > 0) await sleep(10);
assert.equal((await keyed()).id, first.id, "the load has evicted a user's idempotency key");
await Promise.all(workers.map((worker) => worker.stop()));
