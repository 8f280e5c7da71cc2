// The protocol between an isolated worker and one of its handler processes. Each message is one line of JSON.
//
// A worker starts its processes from the installed package, which can be newer or older, so existing fields keep their form.
//
// It does not use the IPC channel of Node.js, because both directions must work while a handler blocks the event loop.
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';
import type { Assignment, AttemptEvent, SaveReply } from '../common/assignment';
import type { Outcome } from '../common/context';
import type { StopCause } from '../common/errors';

export const TO_WORKER_FD = 3;
export const FROM_WORKER_FD = 4;
/** If this environment variable is not empty, the process is a spare. It sends "loaded", and awaits "start" or "exit". */
export const SPARE = 'CHRONOS_SPARE_PROCESS';
/** Before a process exits, its buffered output has this long to be written. */
export const FLUSH_MS = 5000;

export interface WatchdogOptions {
  /** The watchdog passes each line from the worker to this port. */
  port: MessagePort;
  /** When the worker is gone, the watchdog also kills the programs that have these tags. */
  tags: string[];
}

export type ToProcess =
  /** A spare calls its start hooks, and then sends "ready". */
  | { type: 'start' }
  | { type: 'run'; serial: number; assignment: Assignment }
  /** The process calls the success hooks with this JSON text, and then sends "reported". */
  | { type: 'success'; assignment: Assignment; result: string }
  | { type: 'stop'; cause: StopCause }
  | { type: 'saved'; reply: SaveReply }
  /** The value of `Link.isDraining` has changed. */
  | { type: 'drain'; isDraining: boolean; isShuttingDown: boolean }
  | { type: 'exit' };

export interface Finished {
  type: 'finished';
  outcome: Outcome<string>;
  /** This is true if the handler is still running. */
  isRunning: boolean;
  rssBytes: number;
}

export type FromProcess =
  | AttemptEvent
  | { type: 'loaded' }
  /** A worker of release 0.9.0 sends "drain" only if the process has `knowsDrain`. */
  | { type: 'ready'; tasks: string[]; knowsDrain: true }
  /** The process has received the assignment, and calls its handler next. */
  | { type: 'started' }
  | { type: 'reported'; rssBytes: number }
  | { type: 'log'; message: string }
  | Finished;

/** Returns the words that pass the worker's options to a handler process. One of release 0.9.0 needs the second word. */
export function markOf(capturesLogs: boolean): string {
  return `${capturesLogs ? 'capture' : 'no-capture'} no-tracking`;
}

/** Calls `receive` for each line, and `end` when the other process has closed the pipe or exited. */
export function readLines(input: Readable, receive: (line: string) => void, end: () => void): void {
  createInterface({ input })
    .on('line', receive)
    .on('error', () => undefined);
  input.on('error', () => undefined).on('close', end);
}
