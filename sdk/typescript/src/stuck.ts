// Ends a worker's process whose main thread is blocked. Thread: the poller.
import { writeSync } from 'node:fs';
import type * as inspector from 'node:inspector';
import { kill, killDescendants } from './leftovers';

/** Writes a warning to standard error. Unlike the console of a thread, it does not need the main thread. */
export function warnDirectly(message: string): void {
  try {
    writeSync(2, `chronos: ${message}\n`);
  } catch {
    // Standard error is closed or full.
  }
}

export function killProcess(): void {
  killDescendants([process.pid]);
  kill(process.pid);
  // The first process of a container ignores its own SIGKILL. The inspector can interrupt its main thread.
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- Some builds of Node.js lack this module.
  const session = new (require('node:inspector') as typeof inspector).Session();
  session.connectToMainThread();
  session.post('Runtime.evaluate', { expression: 'process.reallyExit(137)' });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}
