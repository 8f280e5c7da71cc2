// Observes the subprocesses and threads that start in the asynchronous contexts of attempts, by replacing methods of
// Node.js. Other code is not affected. The interceptors stay installed, since a handler can outlast its worker.
import { ChildProcess } from 'node:child_process';
import { channel } from 'node:diagnostics_channel';
import { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from '../../common/copies';
import { current } from '../../common/current';
import { newTag, ownTag } from '../kill';
import { TAG } from '../proc';
import { observe } from './helpers';
import { attemptTag, currentOwner, LACKS_CHANNELS, type Leftovers, type Started, tagOf, unreferenced } from './leftovers';
import { recordOrigin } from './strays';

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
  const attempt = currentOwner();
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
  const attempt = currentOwner();
  if (!attempt?.leftovers || !options.envPairs) return options;
  const tag = newTag(attemptTag(ownTag(), attempt.serial));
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
export function intercept(): void {
  sharedByCopies('interceptors', interceptStarts);
}
