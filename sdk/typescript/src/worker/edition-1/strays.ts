// Tracks the subprocesses and threads whose owner is uncertain. If jobs share a queue of functions or a connection with
// callbacks, one job's code runs in the asynchronous context of another. A stray of an attempt is a subprocess or thread
// that started during that attempt outside its context and outside `shared`. It can equally be other work, so the
// worker waits for it and warns, but never kills it. Thread: the main thread.
import { ChildProcess } from 'node:child_process';
import { sharedByCopies } from '../../common/copies';
import { nameOf, type Owner, type Started, terminated, unreferenced } from './leftovers';

export const BIND_ADVICE = 'wrap the callbacks of shared queues and connections in AsyncResource.bind(), or use the option isolate';
/** A warning names at most this many strays. */
const NAMES_MAX = 10;

export interface Origin {
  readonly started: Started;
  /** The attempt in whose context it started, if any. */
  readonly attempt: Owner | undefined;
  readonly startedAt: number;
  readonly exited: Promise<unknown>;
}

/** The running subprocesses and threads, except those that are declared as shared. */
const origins = sharedByCopies('origins', () => new Set<Origin>());
/** The abandoned attempts that have caused a warning. A connection can keep their context for all later jobs. */
const warned = new WeakSet<Owner>();

function continues(origin: Origin): boolean {
  return origins.has(origin) && !terminated.has(origin.started) && !unreferenced.has(origin.started);
}

/** Records a subprocess or thread that is being started in the context of `attempt`, and warns if that is abandoned. */
export function recordOrigin(started: Started, attempt: Owner | undefined): void {
  const exited = new Promise((resolve) => started.once('exit', resolve));
  const origin = { started, attempt, startedAt: performance.now(), exited };
  const isAbandoned = attempt?.ended && attempt.isRunning;
  origins.add(origin);
  started.once('exit', () => origins.delete(origin));
  process.nextTick(() => {
    // A subprocess that fails to start has no exit event.
    if (started instanceof ChildProcess && !started.pid) origins.delete(origin);
    if (!isAbandoned || !continues(origin) || warned.has(attempt)) return;
    warned.add(attempt);
    attempt.link.log(
      `${nameOf(started)} started in the context of the abandoned job ${attempt.context.jobId}, and continues because ` +
        `other code may own it; make the handler observe its signal, and ${BIND_ADVICE}`,
    );
  });
}

/** Returns the running strays of an attempt that is ending. */
export function straysOf(stopped: Owner): Origin[] {
  return [...origins].filter((origin) => origin.attempt !== stopped && origin.startedAt >= stopped.startedAt && continues(origin));
}

/** Warns of the running strays of an attempt that is about to be reported. */
export function warnOfStrays(stopped: Owner): void {
  const names = straysOf(stopped).map(({ started, attempt }) => `${nameOf(started)} in ${attempt ? `job ${attempt.context.jobId}` : 'no job'}`);
  if (names.length === 0) return;
  if (names.length > NAMES_MAX) names.splice(NAMES_MAX, Infinity, `and ${names.length - NAMES_MAX} more`);
  stopped.link.log(
    `programs that started while the stopped job ${stopped.context.jobId} ran continue in other contexts: ` +
      `${names.join(', ')}; if the stopped job started one of them, ${BIND_ADVICE}`,
  );
}
