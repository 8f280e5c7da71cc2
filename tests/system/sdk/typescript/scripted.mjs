// The TypeScript worker of test_workers_generated.py, and the counterpart of scripted_tasks.py. Each job performs the
// steps of its input, and writes to the ledger. The argument is the worker's configuration as JSON.
import { AsyncResource } from 'node:async_hooks';
import { exec, execFile, execSync, spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const config = JSON.parse(process.argv[2]);
const sdk = await import(config.module);
const SIGKILL_BIT = 0x100n;
const app = new sdk.App();
const cache = [];
const pools = {};
const callbacks = [];
const retries = new EventEmitter();
/** Like a connection, this timer calls the callbacks of all jobs in the context that has created it. */
const connect = () => setInterval(() => callbacks.splice(0).forEach((callback) => callback()), 20);
const outsideJobs = new AsyncResource('application');
let sharedProgram, connection;

/** The only error that the tasks with retryOn retry. */
class Unreachable extends Error {}

function note(word, detail = '-', { jobId, attempt } = sdk.currentContext()) {
  appendFileSync('ledger', `${word} ${jobId} ${attempt} ${process.pid} ${detail}\n`);
}

/** Returns false also for a process that has received SIGKILL, because it runs no more code. */
function isAlive(pid) {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    return !/State:\s*[ZX]/.test(status) && !(BigInt(`0x${/ShdPnd:\s*(\w+)/.exec(status)[1]}`) & SIGKILL_BIT);
  } catch {
    return false;
  }
}

/** Records which programs of this job are alive, and which are gone. */
function notePrograms({ jobId }) {
  for (const [, pid] of readFileSync('ledger', 'ascii').matchAll(new RegExp(`^program ${jobId} \\d+ (\\d+)`, 'gm'))) {
    note(isAlive(pid) ? 'alive' : 'gone', pid);
  }
}

function startProgram(way, { jobId, attempt }) {
  const script = `echo program ${jobId} ${attempt} $$ ${way} >>ledger; exec sleep ${config.sleep}`;
  const ways = {
    direct: () => spawn('sh', ['-c', script], { stdio: 'ignore' }),
    spawn: () => ways.direct(),
    fork: () => ways.direct(),
    loop: () => execFile('sh', ['-c', script], { env: { PATH: process.env.PATH } }),
    session: () => spawn('sh', ['-c', script], { stdio: 'ignore', detached: true }),
    shell: () => exec(`sh -c '${script}'; echo continued ${jobId} ${attempt} $$ - >>ledger`),
    background: () => exec(`sh -c '${script}' &`),
    daemon: () => execSync(`setsid sh -c '${script}' &`, { stdio: 'ignore' }),
    helper: () => spawn('sh', ['-c', script], { stdio: 'ignore' }).unref(),
    shared: () => (sharedProgram ??= sdk.shared(() => spawn('sh', ['-c', script.replace(jobId, '-')], { stdio: 'ignore' }))),
  };
  ways[way]();
}

/** Starts a program in a callback of the connection. A brief program ends soon after its job's stop. */
async function startInCallback(way, { jobId, attempt, signal }) {
  connection ??= outsideJobs.runInAsyncScope(connect);
  const child = await new Promise((resolve) => callbacks.push(() => resolve(spawn('sleep', [config.sleep], { stdio: 'ignore' }))));
  appendFileSync('ledger', `program ${jobId} ${attempt} ${child.pid} ${way}\n`);
  if (way !== 'brief') return;
  void Promise.resolve(signal.aborted || once(signal, 'abort')).then(() => sleep(500)).then(() => child.kill('SIGKILL'));
}

/** The first attempt ignores its stop, and starts a program when its retry runs in the same process. */
async function overrun({ jobId, attempt, failures }) {
  if (failures > 0) {
    retries.emit(jobId);
    await sleep(0);
    return;
  }
  note('deaf');
  await once(retries, jobId);
  const child = spawn('sleep', [config.sleep], { stdio: 'ignore' });
  appendFileSync('ledger', `program ${jobId} ${attempt} ${child.pid} overrun\n`);
  await new Promise(() => {});
}

/** The handler ignores its stop, and calls the callbacks of all jobs, as the first user of a hand-written queue does. */
async function drain() {
  connection ??= 'drained by a handler';
  note('deaf');
  for (;;) {
    await sleep(20);
    for (const callback of callbacks.splice(0)) callback();
  }
}

async function perform(step, context) {
  const open = () => setInterval(() => {}, 1000);
  if (step.startsWith('nap')) await sleep(Number(step.slice(3)) * 100);
  else if (step.endsWith('pool')) pools[step] ??= step === 'pool' ? open() : sdk.shared(open);
  else if (step === 'connect') connection ??= connect();
  else if (step === 'callback' || step === 'brief') await startInCallback(step, context);
  else if (step === 'overrun') await overrun(context);
  else if (step === 'drain') await drain();
  else if (step === 'open') appendFileSync('gate', '');
  else if (step === 'gate') while (!existsSync('gate')) await sleep(50);
  else if (step !== 'grow') startProgram(step, context);
  else if (cache.push(Buffer.alloc(config.memory << 20, 1))) note('large');
}

function raise(detail, error) {
  note('raise', detail);
  throw error;
}

async function waitForStop(ending, { signal }) {
  note('waiting');
  if (!signal.aborted) await once(signal, 'abort');
  note('stopped');
  if (ending === 'hang-final') raise('final', new sdk.Final('the state is unknown'));
  if (ending === 'hang-raise') throw new Unreachable();
  if (ending !== 'hang-return') throw signal.reason;
}

function end(ending, context) {
  const never = new Promise(() => {});
  const endings = {
    raise: () => raise('retried', new Unreachable()),
    'raise-timed': () => endings.raise(),
    other: () => raise('other', new TypeError()),
    starve: () => raise('other', new RangeError('Array buffer allocation failed')),
    final: () => raise('final', new sdk.Final('no such user')),
    gather: () => Promise.all([sleep(20).then(endings.raise), never]),
    crash: () => (note('crash'), process.kill(process.pid, 'SIGKILL')),
    deaf: () => (note('deaf'), never),
    late() {
      note('late');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * config.timeout_ms);
    },
    return: () => (notePrograms(context), note('return')),
  };
  return (endings[ending] ?? waitForStop)(ending, context);
}

async function play({ steps, ending, recovers }, context) {
  note('start');
  notePrograms(context);
  for (const step of steps) await perform(step, context);
  if (sharedProgram && !isAlive(sharedProgram.pid)) note('broken');
  await end(recovers && context.failures > 0 ? 'return' : ending, context);
  return context.attempt;
}

const hooks = { onFailure: (_, context) => note('on_failure', '-', context) };
const policies = { any: {}, listed: { retryOn: Unreachable } };
if (!config.released) {
  policies.filtered = { retryOn: Unreachable, filterTimeouts: true };
  hooks.onSuccess = async (result, context) => {
    const { state } = await app.client.job(context.jobId).info();
    note('on_success', `${result},${state.replace('JOB_STATE_', '').toLowerCase()}`, context);
  };
}
for (const [name, options] of Object.entries(policies)) app.task(name, { ...options, ...hooks }, play);
app.onProcessExit(() => note('exit', '-', { jobId: '-', attempt: 0 }));
const limits = { maxJobs: config.jobs || undefined, maxMemoryMiB: config.memory || undefined };
const options = { queues: [config.queue], drainTimeoutMs: 3_600_000, killLeftovers: config.kills || undefined };
if (config.kind === 'uvloop') {
  // Node.js has one kind of event loop, so these sequences test an embedded worker instead.
  const worker = app.start(options);
  await once(process, 'SIGTERM');
  await worker.stop();
} else {
  await app.run(config.kind === 'processes' ? { ...options, ...limits, isolate: true, concurrency: 2 } : options);
}
process.exit(0);
