// The TypeScript worker of test_worker_rules.py, and the counterpart of rules_tasks.py. Its arguments are the SDK's module
// and the worker's options.
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const { App, Final } = await import(process.argv[2]);
const note = (...words) => appendFileSync('ledger', `${words.join(' ')}\n`);
const app = new App({ namespaced: false, onFailure: (_, { jobId }) => note('on_failure', jobId) });

async function awaitGate() {
  while (!existsSync('gate')) await sleep(20);
}

async function onSuccess(result, { jobId }) {
  note('hook', jobId);
  if (result === 'raise') throw new Error('boom');
  if (result === 'crash') process.exit(1);
  if (result === 'wait') await awaitGate();
  note('reported', jobId);
}

app.task('echo', { onSuccess }, ({ value }) => value);
app.task('final_at_stop', async (_, { jobId, signal }) => {
  note('waiting', jobId);
  await once(signal, 'abort');
  throw new Final('the state is unknown');
});
app.task('leave_program', async ({ prefix }, { jobId, signal }) => {
  execSync(`${prefix} /bin/sh -c 'echo program $$ >>ledger; echo waiting ${jobId} >>ledger; exec sleep 300' &`, { stdio: 'ignore' });
  if (!signal.aborted) await once(signal, 'abort');
});
// An isolated process kills its group when it exits. This hook delays that, so that it cannot hide a missed program.
app.onProcessExit(() => (existsSync('slow-exit') ? awaitGate() : undefined));
assert.throws(() => app.task('a', { filterTimeouts: true }, () => {}), /needs retryOn/);
assert.throws(() => app.task('b', { filterTimeouts: true, retryOn: (error) => error.response.ok }, () => {}), /must accept a Stopped/);
assert.throws(() => app.task('c', { onSuccess: 1 }, () => {}), /must be a function/);
await app.run(JSON.parse(process.argv[3]));
