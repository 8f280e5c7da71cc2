// Attributes the process's output, uncaught errors, subprocesses and threads to the attempts that cause them. Code
// outside of handlers is not affected. The interceptors stay installed, since a handler can outlast its worker.
import { ChildProcess } from 'node:child_process';
import { channel } from 'node:diagnostics_channel';
import type { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';
import { current } from './current';
import { describe } from './outcome';

function interceptWrites(stream: NodeJS.WriteStream): void {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (chunk: unknown, ...rest: unknown[]): boolean => {
    const attempt = current.getStore()?.attempt;
    if (typeof chunk === 'string') attempt?.write(chunk);
    else if (attempt && chunk instanceof Uint8Array) attempt.write(Buffer.from(chunk).toString());
    return write(chunk, ...rest);
  };
}

/** Passes an uncaught error to the attempt that caused it. Returns false if no handler caused it. */
function blame(error: unknown): boolean {
  const attempt = current.getStore()?.attempt;
  if (!attempt) return false;
  if (!attempt.fail(error)) {
    const { task, jobId } = attempt.context;
    attempt.link.log(`uncaught error after the handler of task ${task} (job ${jobId}) had ended: ${describe(error)}`);
  }
  return true;
}

function interceptErrors(): void {
  // A permanent listener for uncaughtException would keep the process alive after the application's own errors.
  process.on('uncaughtExceptionMonitor', (error) => {
    if (blame(error)) process.once('uncaughtException', () => undefined);
  });
  const onRejection = (reason: unknown): void => {
    if (blame(reason) || process.listenerCount('unhandledRejection') > 1) return;
    // Repeat the rejection without a listener, so that Node.js treats it as --unhandled-rejections specifies.
    process.off('unhandledRejection', onRejection);
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- The reason must stay the same.
    void Promise.reject(reason);
    setImmediate(() => process.on('unhandledRejection', onRejection));
  };
  process.on('unhandledRejection', onRejection);
}

function adopt(started: ChildProcess | Thread): void {
  current.getStore()?.attempt?.leftovers?.add(started);
}

/** Returns an object that must stay referenced, or Node.js can remove the subscription. */
function interceptStarts(): object {
  process.on('worker', adopt);
  const spawns = channel('child_process');
  spawns.subscribe((message) => {
    adopt((message as { process: ChildProcess }).process);
  });
  // Node.js 18 does not publish to that channel. It starts each asynchronous subprocess with this method.
  if (process.versions.node.startsWith('18.')) {
    const prototype = ChildProcess.prototype as unknown as { spawn: (this: ChildProcess, options: object) => unknown };
    const { spawn } = prototype;
    prototype.spawn = function (options) {
      adopt(this);
      return spawn.call(this, options);
    };
  }
  return spawns;
}

/** Installs the interceptors, once in each process. */
export function intercept(capturesLogs: boolean): void {
  sharedByCopies('interceptors', () => {
    interceptErrors();
    return interceptStarts();
  });
  if (capturesLogs) sharedByCopies('streams', () => [process.stdout, process.stderr].map(interceptWrites));
}
