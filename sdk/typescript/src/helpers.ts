// Distinguishes a helper, which the first job starts for all jobs, from an attempt's own subprocess or thread. Killing a
// helper fails the later jobs, whereas an attempt's own subprocess would work concurrently with the next attempt. A helper
// works only on request, so it does nothing for a handler that has ended. Thread: the main thread.
import { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { sharedByCopies } from './copies';
import { current } from './current';
import type { Started } from './leftovers';
import { isConnectedTo, waitsForInput } from './proc';

const PROGRAMS_MAX = 1000;

/** The subprocesses and threads that have received a request from another attempt than the one that started them. */
const borrowed = sharedByCopies('borrowed', () => new WeakSet<Started>());
/** The programs that a task starts for each job. An attempt of the task has started them and seen them exit. */
const ownPrograms = sharedByCopies('ownPrograms', () => new Set<string>());

function programOf(task: string, child: ChildProcess): string {
  return `${task} ${child.spawnfile}`;
}

/** Records the use of a subprocess or thread that the calling attempt has just started. */
export function observe(started: Started): void {
  const owner = current.getStore()?.attempt;
  const watch = (target: unknown, name: string): void => {
    const method = (target as Partial<Record<string, unknown>> | null | undefined)?.[name];
    if (typeof method !== 'function') return;
    const value = function (this: unknown, ...args: unknown[]): unknown {
      if ((current.getStore()?.attempt ?? owner) !== owner) borrowed.add(started);
      return method.apply(this, args);
    };
    Object.defineProperty(target, name, { value, writable: true, configurable: true });
  };
  watch(started, 'postMessage');
  if (!(started instanceof ChildProcess)) return;
  started.once('spawn', () => {
    watch(started, 'send');
    for (const pipe of started.stdio) watch(pipe, 'write');
  });
  started.once('exit', () => {
    if (!owner?.isRunning || ownPrograms.size >= PROGRAMS_MAX) return;
    ownPrograms.add(programOf(owner.context.task, started));
  });
}

/** Returns true if a subprocess or thread that an attempt of the task has started is a helper. */
export function isHelper(started: Started, task: string): boolean {
  if (borrowed.has(started)) return true;
  if (!(started instanceof ChildProcess) || !started.pid || ownPrograms.has(programOf(task, started))) return false;
  const { pid, stdin, stdio } = started;
  // A stream that is piped to the process continues to supply it without the handler.
  if (stdin?.writable && stdin.listenerCount('unpipe') === 0 && waitsForInput(pid)) return true;
  // A browser is controlled through additional pipes or through a port.
  const pipes = (stdio.slice(3) as (Socket | null)[]).filter((pipe) => pipe?.writable);
  return (pipes.some((pipe) => pipe?.bytesWritten) && pipes.some((pipe) => pipe?.bytesRead)) || isConnectedTo(pid);
}
