// Observes the output, uncaught errors, subprocesses and threads in the asynchronous contexts of attempts. Other code
// is not affected. The interceptors stay installed, since a handler can outlast its worker.
//
// A callback runs in the context of the attempt that created its timer or socket, which can be another job. Errors are
// therefore attributed only in an isolated process, and so is output, unless the application asks for it.
import { ChildProcess } from 'node:child_process';
import { channel } from 'node:diagnostics_channel';
import { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';
import { current } from './current';
import { observe } from './helpers';
import { LACKS_CHANNELS, type Leftovers, newTag, type Started, tagOf, unreferenced } from './leftovers';
import { describe } from './outcome';
import { TAG } from './proc';
import { recordOrigin } from './strays';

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
  if (current.getStore() !== null) recordOrigin(started, attempt);
}

interface SpawnOptions {
  envPairs?: string[];
}

/** An internal object of Node.js, whose method starts subprocesses. */
interface Spawner<This> {
  spawn: (this: This, options: SpawnOptions) => unknown;
}

/** Returns the options with a new tag, which it passes to `record`, if a handler is calling. */
function tagged(options: SpawnOptions, record: (tag: string, leftovers: Leftovers) => void): SpawnOptions {
  const attempt = current.getStore()?.attempt;
  if (!attempt?.leftovers || !options.envPairs) return options;
  const tag = newTag(attempt.serial);
  record(tag, attempt.leftovers);
  return { ...options, envPairs: [...options.envPairs.filter((pair) => !pair.startsWith(`${TAG}=`)), `${TAG}=${tag}`] };
}

/** Tags the asynchronous subprocesses of handlers. One method starts all of them. */
function interceptSpawn(): void {
  const prototype = ChildProcess.prototype as unknown as Spawner<ChildProcess>;
  const { spawn } = prototype;
  prototype.spawn = function (options) {
    if (LACKS_CHANNELS) adopt(this);
    return spawn.call(this, tagged(options, (tag) => tagOf.set(this, tag)));
  };
}

/**
 * Tags the synchronous subprocesses of handlers. It replaces the method behind `execSync` and its siblings, because a
 * CommonJS module can have copied those functions already.
 */
function interceptSync(): void {
  const noDeprecation: unknown = Reflect.get(process, 'noDeprecation');
  Reflect.set(process, 'noDeprecation', true); // With --pending-deprecation, process.binding() would warn.
  try {
    const binding = (process as unknown as { binding(name: string): Spawner<unknown> }).binding('spawn_sync');
    const { spawn } = binding;
    binding.spawn = function (options) {
      const record = (tag: string, leftovers: Leftovers): void => {
        leftovers.addExited(tag);
      };
      return spawn.call(this, tagged(options, record));
    };
  } catch (error) {
    console.error(`chronos: cannot track the programs that execSync and spawnSync leave in the background: ${String(error)}`);
  } finally {
    Reflect.set(process, 'noDeprecation', noDeprecation);
  }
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
  interceptSync();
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
