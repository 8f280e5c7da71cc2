// Ends the subprocesses and threads of a handler. Each subprocess has a tag of its own, which ../kill.ts describes.
import { ChildProcess } from 'node:child_process';
import type { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from '../../common/copies';
import { current, type CurrentAttempt } from '../../common/current';
import { killAll, killTagged } from '../kill';
import { familyOf } from '../proc';

export type Started = ChildProcess | Thread;

/** The members of `TrackedAttempt` that are available to the code that runs in its asynchronous context. */
export interface Owner extends CurrentAttempt {
  readonly serial: number;
  readonly startedAt: number;
  readonly ended: boolean;
  readonly isRunning: boolean;
  readonly leftovers: Leftovers | undefined;
  readonly onLateStart: (() => void) | undefined;
}

/** Returns the attempt in whose context the caller runs, if its worker tracks leftovers. */
export function currentOwner(): Owner | undefined {
  const attempt = current.getStore()?.attempt;
  return attempt && 'leftovers' in attempt ? (attempt as Owner) : undefined;
}

/** Node.js 18 does not publish the start of a subprocess or thread to a diagnostics channel. */
export const LACKS_CHANNELS = process.versions.node.startsWith('18.');

/** The subprocesses and threads on which `unref` was called. Libraries do so for those that many callers share. */
export const unreferenced = sharedByCopies('unreferenced', () => new WeakSet());
/** The subprocesses and threads that the worker has ended. Their exit events follow later. */
export const terminated = sharedByCopies('terminated', () => new WeakSet());

/** An attempt remembers this many subprocesses that have exited, whose programs may still run. */
const EXITED_MAX = 10_000;
export const tagOf = sharedByCopies('tagOf', () => new WeakMap<Started, string>());

/** Returns the name of a subprocess or thread for the log. */
export function nameOf(started: Started): string {
  return started instanceof ChildProcess ? `subprocess ${started.pid} (${started.spawnfile})` : 'a thread';
}

/** Returns the prefix of the tags of an attempt's subprocesses. `processTag` is the tag of its handler's process. */
export function attemptTag(processTag: string, serial: number): string {
  return `${processTag}${serial}/`;
}

export class Leftovers {
  private readonly running = new Set<Started>();
  private readonly exitedTags: string[] = [];

  add(started: Started): void {
    this.running.add(started);
    started.once('exit', () => {
      const tag = tagOf.get(started);
      if (this.running.delete(started) && tag && !unreferenced.has(started)) this.addExited(tag);
    });
  }

  /** Records the tag of a subprocess that has exited, or that a synchronous call starts. */
  addExited(tag: string): void {
    if (this.exitedTags.push(tag) > EXITED_MAX) this.exitedTags.shift();
  }

  /**
   * Ends those that are running, except those for which `keeps` returns true. With `orphans`, it also ends the programs
   * that they and the exited ones have left in the background. Returns true if it ended any.
   */
  end(keeps?: (started: Started) => boolean, orphans = false): boolean {
    const pids: number[] = [];
    const tags = this.exitedTags.splice(0);
    let threads = 0;
    for (const started of this.running) {
      if (keeps?.(started)) continue;
      terminated.add(started);
      if (started instanceof ChildProcess) {
        if (started.pid) pids.push(started.pid);
        const tag = tagOf.get(started);
        if (tag) tags.push(tag);
      } else {
        threads++;
        void started.terminate();
      }
    }
    this.running.clear();
    killAll([...familyOf(pids).keys()]);
    return (orphans && killTagged(new Set(tags))) || pids.length + threads > 0;
  }
}
