// The protocol between an isolated worker and one of its handler processes. Each message is one line of JSON.
//
// It does not use the IPC channel of Node.js, because both directions must work while a handler blocks the event loop.
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Outcome } from './context';
import type { StopCause } from './errors';
import type { Assignment, AttemptEvent } from './shared';

/** The worker sets this environment variable for a handler process, to "capture" or "no-capture". */
export const MARKER = 'CHRONOS_HANDLER_PROCESS';
export const TO_WORKER_FD = 3;
export const FROM_WORKER_FD = 4;

export type ToProcess =
  | { type: 'run'; serial: number; assignment: Assignment }
  /** The process calls the success hooks with this JSON text, and then sends "reported". */
  | { type: 'success'; assignment: Assignment; result: string }
  | { type: 'stop'; cause: StopCause }
  | { type: 'exit' };

export type FromProcess =
  | AttemptEvent
  | { type: 'ready'; tasks: string[] }
  /** The process has received the assignment, and calls its handler next. */
  | { type: 'started' }
  | { type: 'reported'; rssBytes: number }
  | { type: 'log'; message: string }
  /** If `isClean` is false, work of the attempt may remain in the process. With `isRunning`, its handler does. */
  | { type: 'finished'; outcome: Outcome<string>; isClean: boolean; isRunning: boolean; hasPrograms: boolean; rssBytes: number };

/** Calls `receive` for each line, and `end` when the other process has closed the pipe or exited. */
export function readLines(input: Readable, receive: (line: string) => void, end: () => void): void {
  createInterface({ input })
    .on('line', receive)
    .on('error', () => undefined);
  input.on('error', () => undefined).on('close', end);
}
