// Distinguishes a helper, which the first job starts for all jobs, from an attempt's own subprocess or thread. Killing a
// helper fails the later jobs, whereas an attempt's own subprocess would work concurrently with the next attempt. A helper
// works only on request, so it does nothing for a handler that has ended. Thread: the main thread.
import { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { sharedByCopies } from '../../common/copies';
import { current, type CurrentAttempt } from '../../common/current';
import { isConnectedTo, waitsForInput } from './activity';
import { Leftovers, type Started, unreferenced } from './leftovers';

const PROGRAMS_MAX = 1000;

interface Program {
  /** The job and the number of the first attempt that started it. */
  readonly starter: string;
  /** This is true once another attempt has started it too. */
  isPerJob: boolean;
  /** Its subprocesses that were kept only because they wait for requests. */
  readonly presumed: Leftovers;
}

/** The subprocesses and threads that have received a request from another attempt than the one that started them. */
const borrowed = sharedByCopies('borrowed', () => new WeakSet<Started>());
/** The programs that tasks have started most recently, by task, executable and first operand. */
const programs = sharedByCopies('programs', () => new Map<string, Program>());
const programOf = sharedByCopies('programOf', () => new WeakMap<Started, Program>());

/** Records a start. A task that starts a program in a second attempt does not share it, so its presumed helpers end. */
function recordStart(child: ChildProcess, { context, link }: CurrentAttempt): void {
  // The operand distinguishes the scripts of an interpreter. Options often contain temporary names.
  const operand = child.spawnargs.slice(1).find((argument) => !argument.startsWith('-'));
  const key = `${context.task} ${child.spawnfile} ${operand ?? ''}`;
  const starter = `${context.jobId} ${context.attempt}`;
  const program = programs.get(key) ?? { starter, isPerJob: false, presumed: new Leftovers() };
  programs.delete(key);
  programs.set(key, program);
  if (programs.size > PROGRAMS_MAX) programs.delete(programs.keys().next().value ?? key);
  programOf.set(child, program);
  if (program.starter === starter) return;
  program.isPerJob = true;
  // The use of a connection is not visible, so a browser that still has one may serve other jobs.
  const isConnected = (started: Started): boolean => started instanceof ChildProcess && !!started.pid && isConnectedTo(started.pid);
  if (program.presumed.end((started) => borrowed.has(started) || unreferenced.has(started) || isConnected(started))) {
    link.log(`killed the kept subprocess ${child.spawnfile}, because task ${context.task} has started another one`);
  }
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
    if (owner) recordStart(started, owner);
  });
}

/** Returns true if a subprocess or thread is a helper, or is presumed to be one until its program is started again. */
export function keepAsHelper(started: Started): boolean {
  if (borrowed.has(started)) return true;
  const program = programOf.get(started);
  if (!(started instanceof ChildProcess) || !program || program.isPerJob || !waitsForRequests(started)) return false;
  program.presumed.add(started);
  return true;
}

function waitsForRequests({ pid, stdin, stdio }: ChildProcess): boolean {
  if (!pid) return false;
  // A stream that is piped to the process continues to supply it without the handler.
  if (stdin?.writable && stdin.listenerCount('unpipe') === 0 && waitsForInput(pid)) return true;
  // A browser is controlled through additional pipes or through a port.
  const pipes = (stdio.slice(3) as (Socket | null)[]).filter((pipe) => pipe?.writable);
  return (pipes.some((pipe) => pipe?.bytesWritten) && pipes.some((pipe) => pipe?.bytesRead)) || isConnectedTo(pid);
}
