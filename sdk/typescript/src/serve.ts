// The main thread of a handler process. It runs one attempt at a time for the isolated worker that started it.
import { writeSync } from 'node:fs';
import { MessageChannel, receiveMessageOnPort, Worker as Thread } from 'node:worker_threads';
import { Attempt, type Link } from './attempt';
import { sharedByCopies } from './copies';
import { intercept } from './intercept';
import { decode } from './json';
import { killDescendants } from './leftovers';
import { runExitHooks } from './middleware';
import { type FromProcess, MARKER, TO_WORKER_FD, type ToProcess } from './pipes';
import type { Registry } from './registry';
import { NO_SERIAL } from './shared';

const mark = sharedByCopies('mark', () => {
  const value = process.env[MARKER] ?? '';
  // Programs that a handler starts must not inherit the mark.
  Reflect.deleteProperty(process.env, MARKER);
  return value;
});

/** This is true in a process that an isolated worker has started to run handlers. */
export const isHandlerProcess: boolean = mark !== '';

/** Writes synchronously, so that the worker has a handler's output even if the process is killed next. */
function send(message: FromProcess): void {
  const data = Buffer.from(`${JSON.stringify(message)}\n`);
  for (let at = 0; at < data.length; ) at += writeSync(TO_WORKER_FD, data, at);
}

function log(message: string): void {
  send({ type: 'log', message });
}

/** @internal Runs attempts until the worker ends the process. The promise is rejected if a start hook fails. */
export async function serve(registry: Registry): Promise<never> {
  // A supervisor may signal all processes of a service. The worker decides when this one stops.
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => undefined);
  const capturesLogs = mark === 'capture';
  intercept(capturesLogs);
  const { port1: port, port2 } = new MessageChannel();
  new Thread(WATCHDOG_SOURCE, { eval: true, workerData: port2, transferList: [port2], execArgv: [] }).unref();

  let attempt: Attempt | undefined;
  const receive = (line: string): void => {
    const message = decode(line) as ToProcess;
    if (message.type === 'stop') {
      attempt?.stop(message.cause);
    } else if (message.type === 'run') {
      const started = (attempt = new Attempt(message.serial, message.assignment, link));
      send({ type: 'started' });
      started.run(registry, (outcome) => {
        attempt = undefined;
        const isClean = !started.endLeftovers() && !started.wasInterrupted;
        const { isRunning, hasPrograms } = started;
        send({ type: 'finished', outcome, isClean, isRunning, hasPrograms, rssBytes: process.memoryUsage.rss() });
      });
    } else if (message.type === 'success') {
      void new Attempt(NO_SERIAL, message.assignment, link).reportSuccess(registry, message.result).then(() => {
        send({ type: 'reported', rssBytes: process.memoryUsage.rss() });
      });
    } else {
      void runExitHooks([...registry.flushes, ...registry.exitHooks], log).then(() => {
        killDescendants([process.pid]);
        process.exit(0);
      });
    }
  };
  const link: Link = {
    isIsolated: true,
    capturesLogs,
    post: send,
    log,
    readStops() {
      for (let next; attempt && (next = receiveMessageOnPort(port)); ) receive(next.message as string);
    },
  };

  for (const hook of registry.startHooks) await hook();
  port.on('message', receive);
  send({ type: 'ready', tasks: [...registry.tasks.keys()] });
  return new Promise(() => undefined);
}
