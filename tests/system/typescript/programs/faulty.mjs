// A worker whose tasks misbehave, for faults.mjs and workers.mjs. WORKER has its options. It prints events as "WORD PID" lines.
import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { execSync, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, isHandlerProcess } from 'chronos-tasks';

const app = new App({ namespaced: false });
const say = (word, pid = process.pid) => console.log(`${word} ${pid}`);
const hoard = [];

app.onProcessStart(() => {
  if (existsSync(process.env.BREAK_START ?? '')) throw new Error('the database is down');
  say('started');
});
app.onProcessExit(async () => {
  say('exiting');
  while (process.env.EXIT_GATE && !existsSync(process.env.EXIT_GATE)) await sleep(10);
});
app.onProcessCrash((error, { jobId }) => console.log(`crash of ${jobId}: ${error.message}`));

app.task('pid', () => process.pid);
app.task('successor', (id) => id + 1n);
app.task('wait', (_, { attempt }) => (attempt > 1 ? attempt : new Promise(() => say('waiting'))));
app.task('backtrack', (_, { log }) => {
  log('backtracking', process.pid);
  return /^(a+)+$/.test(`${'a'.repeat(64)}!`);
});
app.task('loop', (_, { throwIfStopped }) => {
  for (;;) throwIfStopped();
});
app.task('exit', () => process.exit(3));
app.task('hoard', (mebibytes) => (hoard.push(Buffer.alloc(mebibytes << 20, 1)), process.pid));
app.task('exhaust', () => {
  for (;;) hoard.push(Array(1 << 20).fill(0.5));
});
app.task('daemon', () => spawn('sleep', ['600'], { detached: true, stdio: 'ignore' }).pid);
const inBackground = (prefix) => Number(execSync(`${prefix} sleep 600 >/dev/null 2>&1 & echo $!`));
app.task('background', () => inBackground('setsid'));
app.task('litter', () => {
  throw new Error(`left ${spawn('sleep', ['600'], { detached: true, env: {} }).pid}, ${inBackground('setsid')} and ${inBackground('env -i')}`);
});
app.task('expire', { onFailure: () => say('failed') }, () => assert.fail('once'));
app.task('print', (_, { log }) => (console.log('printed'), log('logged')));
app.task('microtask', () => (queueMicrotask(() => assert.fail(new Error('in a microtask'))), sleep(10, 'done')));
app.task('breakpoint', () => {
  debugger;
  return 'continued';
});
app.task('reject', () => void Promise.reject(new Error('forgotten')));
app.task('throw', () => new Promise(() => setTimeout(() => JSON.parse('{'))));
app.task('careless', async (path, { attempt, log, signal }) => {
  void Promise.reject(new Error('forgotten'));
  do await sleep(10);
  while (!existsSync(path) && (say(signal.aborted ? 'aborted' : 'working'), true));
  log('finished');
  return attempt;
});
app.task('compute', (path) => {
  while (!existsSync(path));
  return 'computed';
});
// SIGALRM starts a computation, which belongs to the application unless the task `listen` has run.
let compute = () => {
  say('computing');
  while (!existsSync(process.env.GATE));
};
process.on('SIGALRM', () => compute());
app.task('listen', () => void (compute = AsyncResource.bind(compute)));
app.task('late', () => void sleep(100).then(() => Promise.reject(new Error('too late'))));

// Like a connection with a callback API, this timer belongs to the first job that uses it.
let callbacks;
function query(callback) {
  if (!callbacks) setInterval(() => callbacks.splice(0).forEach((each) => each()), 10).unref();
  (callbacks ??= []).push(callback);
}
app.task('open', async (path) => {
  query(() => say('opened'));
  while (!existsSync(path)) await sleep(10);
});
app.task('borrow', (_, { log }) => new Promise((resolve) => query(() => {
  console.log('printed by the borrower');
  log('logged by the borrower');
  resolve();
  throw new Error('bug of the borrower');
})));

app.task('rethrow', (_, { signal }) => new Promise(() => {
  signal.addEventListener('abort', () => setImmediate(() => signal.throwIfAborted()));
}));

// Like Sentry's listener, this one looks for others.
if (process.env.COUNT_LISTENERS) process.on('uncaughtException', () => say('others', others));
let others = 0;
process.on('newListener', (event) => (others += event === 'uncaughtException'));
if (process.env.LISTEN) process.on(process.env.LISTEN, (error) => console.log(`own listener: ${error.message}`));
// These errors belong to the application, and not to a handler.
process.on('SIGUSR2', () => {
  if (process.env.OWN_ERROR === 'throw') throw new Error('own error');
  if (process.env.OWN_ERROR === 'microtask') queueMicrotask(() => assert.fail(new Error('own error')));
  else void Promise.reject(new Error('own error'));
});
process.on('SIGHUP', () => {
  say('blocked');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
});
if (process.env.EMBEDDED && !isHandlerProcess) app.start(JSON.parse(process.env.WORKER));
else await app.run(JSON.parse(process.env.WORKER ?? '{}'));
