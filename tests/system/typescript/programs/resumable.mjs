// The TypeScript worker of test_resumable.py, with the arguments and the tasks of resumable_tasks.py.
import { appendFileSync, existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const { App, Snooze } = createRequire(import.meta.url)(`${process.env.SDK}/dist/index.cjs`);
// The handler processes get no arguments.
const [kind, queue, drainS, ordinary] = (process.env.ARGUMENTS ??= process.argv.slice(2).join(' ')).split(' ');
const app = new App('long', { defaults: { resumable: !ordinary } });
const note = ({ jobId }, word) => appendFileSync('ledger', `${jobId} ${word}\n`);

// It swallows every exception.
app.task('gated', { onFailure: (_, job) => note(job, 'on_failure') }, async (_, job) => {
  try {
    for (const name of ['first', 'gate', 'last']) {
      await job.stage(name, async () => {
        note(job, name);
        while (name === 'gate' && !existsSync(`open-${job.jobId}`)) await sleep(10, undefined, { signal: job.signal });
      }).catch(() => undefined);
    }
  } finally {
    note(job, 'cleanup');
  }
});

app.task('renamed', async (_, { stage, attempt }) => {
  await stage('kept', () => stage('kept inside', () => 0));
  await stage(attempt > 1 ? 'charge-card' : 'take-money', () => 0);
  if (attempt === 1) throw new Snooze(0);
});

await app.run({ concurrency: kind === 'isolated' ? 2 : 10, isolate: kind === 'isolated', captureLogs: true, queues: [queue], drainTimeoutMs: drainS * 1000 });
