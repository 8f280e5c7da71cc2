// The TypeScript worker of test_workers_generated.py, and the counterpart of scripted_tasks.py. Each job performs the
// steps of its input, and writes to the ledger. The argument is the worker's configuration as JSON.
import { exec, execFile, execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

// The handler processes of an embedded worker get no arguments.
const config = JSON.parse((process.env.CONFIG ??= process.argv[2]));
const sdk = await import(config.module);
const SIGKILL_BIT = 0x100n;
const CALLS = 20;
const NO_JOB = { jobId: '-', attempt: 0 };
const app = new sdk.App('shop');
const cache = [];
const pools = {};
let sharedProgram, queue;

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

/** Records the start of this process, and how many handler processes are alive now. */
function noteProcesses() {
  note('process', '-', NO_JOB);
  const started = [...readFileSync('ledger', 'ascii').matchAll(/^process - 0 (\d+)/gm)];
  note('processes', started.filter(([, pid]) => isAlive(pid)).length, NO_JOB);
}

/** Makes calls for about a second. They are "bound" if they receive the attempt's signal, and otherwise "free". */
async function keepCalling(context, signal) {
  for (let call = 0; call < CALLS; call++) {
    await sleep(50, undefined, { signal });
    note('call', signal ? 'bound' : 'free', context);
  }
}

/** Runs a program through a queue that all jobs share. p-queue calls the function in the context of the previous one. */
async function runInQueue({ signal }) {
  const path = createRequire(new URL('libraries/', import.meta.url)).resolve('p-queue');
  const { default: PQueue } = await import(path);
  queue ??= new PQueue({ concurrency: 1 });
  await queue.add(() => promisify(execFile)('sleep', ['0.3'], { signal }), { signal });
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

/** Sends a line through a helper program that the first job starts, and that the later ones use like a connection. */
async function usePool(name) {
  const open = () => {
    const started = spawn('cat', { stdio: ['pipe', 'ignore', 'ignore'] });
    started.stdin.on('error', () => {}); // The callback of write() receives the error too.
    return started;
  };
  const child = (pools[name] ??= name === 'pool' ? open() : sdk.shared(open));
  const error = await new Promise((resolve) => child.stdin.write('\n', resolve));
  if (error || !isAlive(child.pid)) note('broken');
}

async function perform(step, context) {
  if (step.startsWith('nap')) await sleep(Number(step.slice(3)) * 100);
  else if (step.endsWith('pool')) await usePool(step);
  else if (step === 'calls') void keepCalling(context);
  else if (step === 'queue') await runInQueue(context);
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
    other: () => raise('other', new TypeError()),
    starve: () => raise('other', new RangeError('Array buffer allocation failed')),
    final: () => raise('final', new sdk.Final('no such user')),
    gather: () => Promise.all([sleep(20).then(endings.raise), keepCalling(context, context.signal)]),
    group: () => endings.gather(),
    snooze() {
      if (readFileSync('ledger', 'ascii').includes(`snooze ${context.jobId} `)) return endings.return();
      note('snooze');
      throw new sdk.Snooze(1);
    },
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

const hooks = {
  onFailure: (_, context) => note('on_failure', '-', context),
  async onSuccess(result, context) {
    const { state } = await app.client.job(context.jobId).info();
    note('on_success', `${result},${state.replace('JOB_STATE_', '').toLowerCase()}`, context);
  },
};
const policies = { any: {}, listed: { retry: 0, retryOn: Unreachable }, filtered: { retry: 0, retryOn: Unreachable, filterTimeouts: true } };
for (const [name, options] of Object.entries(policies)) app.task(name, { ...options, ...hooks }, play);
app.onProcessStart(noteProcesses);
// With a slow exit, an early report or an early replacement would overlap the process.
app.onProcessExit(() => sleep(sdk.isHandlerProcess ? 300 : 0).then(() => note('exit', '-', NO_JOB)));
const limits = { maxJobs: config.jobs || undefined, maxMemoryMiB: config.memory || undefined };
const options = { queues: [config.queue], drainTimeoutMs: 3_600_000 };
const isolated = { ...options, ...limits, concurrency: 2 };
if (['uvloop', 'isolate'].includes(config.kind) && !sdk.isHandlerProcess) {
  // Node.js has one kind of event loop and one kind of handler, so these sequences test an embedded worker instead.
  const terminated = once(process, 'SIGTERM');
  const worker = app.start(config.kind === 'isolate' ? { ...isolated, isolate: import.meta.url } : options);
  await terminated;
  await worker.stop();
} else {
  await app.run(config.kind === 'processes' ? { ...isolated, isolate: true } : options);
}
process.exit(0);
