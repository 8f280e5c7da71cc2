// Observes the output, uncaught errors, subprocesses and threads in the asynchronous contexts of attempts. Other code
// is not affected. The interceptors stay installed, since a handler can outlast its worker.
//
// A callback runs in the context of the attempt that created its timer or socket, which can be another job. Errors are
// therefore attributed only in an isolated process, and so is output, unless the application asks for it.
import childProcesses, { ChildProcess } from 'node:child_process';
import { channel } from 'node:diagnostics_channel';
import { syncBuiltinESMExports } from 'node:module';
import { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';
import { current } from './current';
import { observe } from './helpers';
import { LACKS_CHANNELS, newTag, type Started, TAG, tagOf, unreferenced } from './leftovers';
import { describe } from './outcome';

function interceptWrites(stream: NodeJS.WriteStream): void {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (chunk: unknown, ...rest: unknown[]): boolean => {
    const attempt = current.getStore()?.attempt;
    if (attempt?.link.capturesLogs) {
      if (typeof chunk === 'string') attempt.write(chunk);
      else if (chunk instanceof Uint8Array) attempt.write(Buffer.from(chunk).toString());
    }
    return write(chunk, ...rest);
  };
}

/**
 * Keeps the process alive after an uncaught error that comes from a handler. Node.js also emits this event for an
 * unhandled rejection, unless the application has a listener or an option for those.
 */
function onUncaught(error: unknown): void {
  const attempt = current.getStore()?.attempt;
  if (!attempt || process.listenerCount('uncaughtException') > 0) return;
  if (process.hasUncaughtExceptionCaptureCallback()) return;
  // A permanent listener would keep the process alive after the application's own errors.
  process.once('uncaughtException', () => undefined);
  if (attempt.link.isIsolated && attempt.fail(error)) return;
  attempt.link.log(`uncaught error in a handler's callback or promise; the worker continues: ${describe(error)}`);
}

/** Records the calls of `unref`, since Node.js has no public way to read that state. */
function interceptUnref(prototype: { ref: () => void; unref: () => void }): void {
  const { ref, unref } = prototype;
  prototype.ref = function () {
    unreferenced.delete(this);
    ref.call(this);
  };
  prototype.unref = function () {
    unreferenced.add(this);
    unref.call(this);
  };
}

function adopt(started: Started): void {
  const attempt = current.getStore()?.attempt;
  const leftovers = attempt?.leftovers;
  leftovers?.add(started);
  if (leftovers) observe(started);
  // The handler can still call `unref` before the next tick.
  if (attempt?.onLateStart) process.nextTick(attempt.onLateStart);
}

/** Tags the asynchronous subprocesses of handlers. One method starts all of them. */
function interceptSpawn(): void {
  const prototype = ChildProcess.prototype as unknown as { spawn: (this: ChildProcess, options: { envPairs?: string[] }) => unknown };
  const { spawn } = prototype;
  prototype.spawn = function (options) {
    if (LACKS_CHANNELS) adopt(this);
    const attempt = current.getStore()?.attempt;
    if (!attempt?.leftovers || !options.envPairs) return spawn.call(this, options);
    const tag = newTag(attempt.serial);
    const others = options.envPairs.filter((pair) => !pair.startsWith(`${TAG}=`));
    tagOf.set(this, tag);
    return spawn.call(this, { ...options, envPairs: [...others, `${TAG}=${tag}`] });
  };
}

/** Tags the subprocesses of handlers that a synchronous function starts. */
function interceptSync(name: 'execFileSync' | 'execSync' | 'spawnSync'): void {
  const original = childProcesses[name] as (...args: unknown[]) => unknown;
  const tagged = (...args: unknown[]): unknown => {
    const attempt = current.getStore()?.attempt;
    const at = name !== 'execSync' && Array.isArray(args[1] ?? []) ? 2 : 1;
    const options = args[at] ?? {};
    if (attempt?.leftovers && typeof options === 'object') {
      const value = newTag(attempt.serial);
      const { env } = options as { env?: object | null };
      // Node.js also passes on the inherited properties of this object.
      args[at] = { ...options, env: Object.create(env ?? process.env, { [TAG]: { value, enumerable: true } }) as object };
      attempt.leftovers.addExited(value);
    }
    return original(...args);
  };
  Object.assign(childProcesses, { [name]: tagged });
}

/** Returns an object that must stay referenced, or Node.js can remove the subscriptions. */
function interceptStarts(): object {
  [ChildProcess.prototype, Thread.prototype].forEach(interceptUnref);
  const threads = channel('worker_threads');
  threads.subscribe((message) => {
    adopt((message as { worker: Thread }).worker);
  });
  const spawns = channel('child_process');
  spawns.subscribe((message) => {
    adopt((message as { process: ChildProcess }).process);
  });
  if (LACKS_CHANNELS) process.on('worker', adopt);
  interceptSpawn();
  for (const name of ['execFileSync', 'execSync', 'spawnSync'] as const) interceptSync(name);
  syncBuiltinESMExports();
  return [threads, spawns];
}

/** Installs the interceptors, once in each process. */
export function intercept(capturesLogs: boolean): void {
  sharedByCopies('interceptors', () => {
    process.on('uncaughtExceptionMonitor', onUncaught);
    return interceptStarts();
  });
  if (capturesLogs) sharedByCopies('streams', () => [process.stdout, process.stderr].map(interceptWrites));
}
