// The TypeScript worker of test_rollouts_generated.py, and the counterpart of rollout_tasks.py. Each job does the work
// of its input, and writes to the ledger. The variable CONFIG is the worker's configuration as JSON.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

const config = JSON.parse(process.env.CONFIG);
const sdk = await import(config.module);
const TICK_MS = 100;
const NO_JOB = { jobId: '-', attempt: 0 };
const app = new sdk.App('shop');
let connection;
let lastQuery = Promise.resolve();

function note(word, { jobId, attempt }, detail = '-') {
  appendFileSync('ledger', `${word} ${jobId} ${attempt} ${process.pid} ${detail}\n`);
}

/** Uses the application's connection to the test's server. Like an idle pool, it does not keep the process alive. */
function query(context) {
  return (lastQuery = lastQuery.then(async () => {
    (connection ??= connect(config.port, '127.0.0.1')).ref().write(`${context.jobId}\n`);
    note('query', context, String((await once(connection, 'data'))[0]).trim());
    connection.unref();
  }));
}

/** Returns true if the program has succeeded. */
async function runProgram(work, ticks, { jobId, attempt }) {
  const child = spawn('sh', ['-c', config.programs[work], 'sh', ticks, `${jobId} ${attempt}`], { stdio: 'inherit' });
  const [code, signal] = await once(child, 'exit');
  if (code === 0 || ['unchecked', 'blocking', 'staged', 'busy'].includes(work)) return code === 0;
  throw new Error(`the program has exited with ${signal ?? code}`);
}

async function play({ work, lengths }, context) {
  note('start', context, context.failures);
  const ticks = lengths[Number(context.attempt > 1)];
  if (work === 'query') await query(context);
  if (work === 'brief') await sleep(2);
  if (work === 'handoff') setTimeout(() => note('delivered', context), 10 * TICK_MS);
  if (work in config.programs) {
    const run = () => runProgram(work, ticks, context);
    if (!(await (work === 'staged' ? context.stage('program', run) : run()))) return;
  } else {
    for (let tick = 0; tick < ticks; tick++) {
      // Like most calls of database drivers, the work "call" takes no signal.
      await sleep(TICK_MS, undefined, work === 'call' ? {} : { signal: context.signal });
      note('work', context);
    }
  }
  note(work === 'fail' ? 'raise' : 'done', context);
  if (work === 'fail') throw new Error('the service is unreachable');
}

for (const [name, { retry, timeout, kill_grace, max_attempts }] of Object.entries(config.tasks)) {
  const options = { retry: retry && { times: retry, delayMs: 1 }, runTimeoutMs: timeout, killGraceMs: kill_grace };
  app.task(name, { ...options, maxAttempts: max_attempts }, play);
}
if (config.is_connected) await query(NO_JOB);
const options = { queues: [config.queue], concurrency: config.slots, drainTimeoutMs: config.drain_ms };
if (['embedded', 'isolate'].includes(config.kind) && !sdk.isHandlerProcess) {
  const terminated = once(process, 'SIGTERM');
  const worker = app.start({ ...options, isolate: config.kind === 'isolate' && import.meta.url });
  await terminated;
  await worker.stop();
} else {
  await app.run({ ...options, isolate: config.kind !== 'loop' });
}
