// Examines and ends a worker's process whose main thread is blocked. Thread: the poller.
import { writeSync } from 'node:fs';
import type * as inspector from 'node:inspector';
import { kill, killDescendants } from './kill';

/** Writes a warning to standard error. Unlike the console of a thread, it does not need the main thread. */
export function warnDirectly(message: string): void {
  try {
    writeSync(2, `chronos: ${message}\n`);
  } catch {
    // Standard error is closed or full.
  }
}

/** Opens a session of the inspector, which can interrupt the main thread while it runs JavaScript. */
function inspectMainThread(): inspector.Session {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- Some builds of Node.js lack this module.
  const session = new (require('node:inspector') as typeof inspector).Session();
  session.connectToMainThread();
  return session;
}

/**
 * Calls `found` with the id of the job whose code the main thread is running, or with "". The call is delayed while
 * that thread is in native code, and omitted if Node.js has no inspector.
 */
export function findBlockingJob(found: (jobId: string) => void): void {
  const expression = "globalThis[Symbol.for('chronos-tasks.current')].getStore()?.context.jobId ?? ''";
  try {
    const session = inspectMainThread();
    session.post('Runtime.evaluate', { expression }, (error, response) => {
      setImmediate(session.disconnect.bind(session));
      found(error ? '' : String(response.result.value));
    });
  } catch {
    // The process then counts as stuck only when all its handlers are overdue.
  }
}

/** Calls `found` with true if a debugger has paused the main thread. The call is delayed while that thread is in native code. */
export function findPause(found: (isPaused: boolean) => void): void {
  const session = inspectMainThread();
  let isPaused = false;
  // If the thread is paused already, this event precedes the response.
  session.on('Debugger.paused', () => (isPaused = true));
  session.post('Debugger.enable', () => {
    setImmediate(session.disconnect.bind(session));
    found(isPaused);
  });
}

export function killProcess(): void {
  killDescendants([process.pid]);
  kill(process.pid);
  // The first process of a container ignores its own SIGKILL.
  inspectMainThread().post('Runtime.evaluate', { expression: "process.removeAllListeners('exit').exit(137)" });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}
