// The main thread of a handler process. It runs one attempt at a time for the isolated worker that started it.
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import { MessageChannel, receiveMessageOnPort, Worker as Thread } from 'node:worker_threads';
import { mark } from '../common/handler-process';
import { decode } from '../common/json';
import { runExitHooks, settlesWithin } from '../common/middleware';
import { finishStart } from '../common/repeated-start';
import { Attempt, type Link } from '../handler/attempt';
import type { Registry } from '../handler/registry';
import { BackgroundWork } from './background';
import { captureStreams } from './capture';
import { killDescendants, ownTag } from './kill';
import { FLUSH_MS, type FromProcess, markOf, SPARE, TO_WORKER_FD, type ToProcess, type WatchdogOptions } from './pipes';
import { StopSignal } from './programs';
import { NO_SERIAL } from './threads';
import { handleUncaughtErrors } from './uncaught';

/** Writes synchronously, so that the worker has a handler's output even if the process is killed next. */
function send(message: FromProcess): void {
  const data = Buffer.from(`${JSON.stringify(message)}\n`);
  for (let at = 0; at < data.length; ) at += writeSync(TO_WORKER_FD, data, at);
}

function log(message: string): void {
  send({ type: 'log', message });
}

/** Returns the resident memory of this process. On Linux without /proc, it returns the memory that V8 has allocated. */
function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    const heap = getHeapStatistics();
    return heap.total_physical_size + heap.external_memory;
  }
}

/** Runs the exit hooks, waits for the work and the output of completed jobs, and ends the process with its programs. */
async function exit(hooks: Registry['exitHooks'], background: BackgroundWork): Promise<never> {
  await runExitHooks(hooks, log);
  await background.finish(log);
  const streams = [process.stdout, process.stderr].filter((stream) => stream.writableLength > 0);
  await settlesWithin(Promise.all(streams.map((stream) => new Promise((resolve) => stream.write('', resolve)))), FLUSH_MS);
  killDescendants([process.pid]);
  process.exit(0);
}

/** @internal Runs attempts until the worker ends the process. The promise is rejected if a start hook fails. */
export async function serve(registry: Registry): Promise<never> {
  finishStart();
  // A supervisor may signal all processes of a service. The worker decides when this one stops.
  const stopSignal = new StopSignal();
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, stopSignal.receive.bind(stopSignal));
  const capturesLogs = mark === markOf(true);
  handleUncaughtErrors();
  if (capturesLogs) captureStreams();
  const { port1: port, port2 } = new MessageChannel();
  const workerData: WatchdogOptions = { port: port2, tags: ownTag() ? [ownTag()] : [] };
  new Thread(WATCHDOG_SOURCE, { eval: true, workerData, transferList: [port2], execArgv: [] }).unref();

  const background = new BackgroundWork();
  let attempt: Attempt | undefined;
  let branches: Promise<void> | undefined;
  let isDraining = false;
  let isShuttingDown = false;
  const receive = (line: string): void => {
    const message = decode(line) as ToProcess;
    if (message.type === 'stop') {
      attempt?.stop(message.cause);
    } else if (message.type === 'saved') {
      attempt?.receiveSaveReply(message.reply);
    } else if (message.type === 'drain') {
      ({ isDraining, isShuttingDown } = message);
    } else if (message.type === 'run') {
      const started = (attempt = new Attempt(message.serial, message.assignment, link));
      send({ type: 'started' });
      background.start();
      started.run(registry, (outcome) => {
        attempt = undefined;
        ({ branches } = started);
        if (outcome.outcome === 'completed') background.complete(message.assignment.kill_grace_ms ?? 0);
        send({ type: 'finished', outcome, isRunning: started.isRunning, rssBytes: residentBytes() });
      });
    } else if (message.type === 'success') {
      background.start();
      void new Attempt(NO_SERIAL, message.assignment, link).reportSuccess(registry, message.result).then(() => {
        background.complete(message.assignment.kill_grace_ms ?? 0);
        send({ type: 'reported', rssBytes: residentBytes() });
      });
    } else {
      // The exit hooks may close a connection that a branch needs for its cleanup.
      void Promise.resolve(branches).then(() => exit([...registry.flushes, ...registry.exitHooks], background));
    }
  };
  const link: Link = {
    isIsolated: true,
    capturesLogs,
    stopSignal,
    post: send,
    log,
    readStops() {
      for (let next; attempt && (next = receiveMessageOnPort(port)); ) receive(next.message as string);
    },
    isDraining() {
      link.readStops();
      return isDraining;
    },
    isShuttingDown: () => isShuttingDown,
  };

  const isSpare = Boolean(process.env[SPARE]);
  Reflect.deleteProperty(process.env, SPARE);
  if (isSpare) {
    send({ type: 'loaded' });
    const [line] = (await once(port, 'message')) as [string];
    if ((decode(line) as ToProcess).type !== 'start') return exit([...registry.flushes], background);
  }
  for (const hook of registry.startHooks) await hook();
  port.on('message', receive);
  send({ type: 'ready', tasks: [...registry.tasks.keys()], knowsDrain: true });
  return new Promise(() => undefined);
}
