// Ends the subprocesses and threads of a handler.
//
// A program whose parent has exited is no longer a descendant of the worker. Each subprocess of a handler therefore gets
// a tag in its environment, which its own programs inherit. A tag ends with a slash, and extends that of its process.
import { ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import type { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';
import { familyOf, orphansOf, TAG, taggedProcesses, tagOfProcess } from './proc';

export type Started = ChildProcess | Thread;

/** Node.js 18 does not publish the start of a subprocess or thread to a diagnostics channel. */
export const LACKS_CHANNELS = process.versions.node.startsWith('18.');

/** The subprocesses and threads on which `unref` was called. Libraries do so for those that many callers share. */
export const unreferenced = sharedByCopies('unreferenced', () => new WeakSet());
/** The subprocesses and threads that the worker has ended. Their exit events follow later. */
export const terminated = sharedByCopies('terminated', () => new WeakSet());

/** This limits the searches for programs that keep starting others. */
const SEARCHES_MAX = 20;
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

/** Returns a new tag for a subprocess of this process, which belongs to the attempt with this number, if any. */
export function newTag(serial?: number): string {
  const own = process.env[TAG] ?? '';
  return `${serial === undefined ? own : attemptTag(own, serial)}${randomUUID()}/`;
}

/** Sends a signal to a process, or to a process group if `pid` is negative. */
export function kill(pid: number, signal: 'SIGKILL' | 'SIGSTOP' = 'SIGKILL'): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has exited, or it belongs to another user.
  }
}

/** Suspends all the processes first. Otherwise a shell could run its next command when its child is killed. */
function killAll(pids: readonly number[]): void {
  for (const pid of pids) kill(pid, 'SIGSTOP');
  for (const pid of pids) kill(pid);
}

/** Kills all descendants of the processes. Only Linux lists them; on other systems, it does nothing. */
export function killDescendants(pids: readonly number[]): void {
  killAll([...familyOf(pids).keys()].filter((pid) => !pids.includes(pid)));
}

/** Kills a running process that leads a group, with its descendants and the group. */
export function killGroup(pid: number): void {
  // A process that suspended itself or its own group could not kill them afterwards.
  if (pid === process.pid) killDescendants([pid]);
  else killAll([...familyOf([pid]).keys(), -pid]);
  kill(-pid);
}

/** Returns true if the tag is one of `tags`, or extends one. */
function extendsAny(tag: string, tags: ReadonlySet<string>): boolean {
  for (let end = 0; (end = tag.indexOf('/', end) + 1); ) if (tags.has(tag.slice(0, end))) return true;
  return false;
}

/** Kills the processes that `find` returns, with their descendants. Returns true if there were any. */
function killFound(find: () => number[]): boolean {
  const killed = new Set<number>();
  for (let i = 0; i < SEARCHES_MAX; i++) {
    const pids = find().filter((pid) => !killed.has(pid));
    if (pids.length === 0) break;
    const family = [...familyOf(pids).keys()];
    for (const pid of family) killed.add(pid);
    killAll(family);
  }
  return killed.size > 0;
}

function killTagged(tags: ReadonlySet<string>): boolean {
  return tags.size > 0 && killFound(() => [...taggedProcesses()].filter(([, tag]) => extendsAny(tag, tags)).map(([pid]) => pid));
}

/**
 * Kills the programs of a stopped attempt in a handler process, which leads a session. An orphan in that session that
 * has cleared its environment may be one of them.
 */
export function killIsolated(leader: number, tag: string): void {
  killTagged(new Set([tag]));
  killFound(() => orphansOf(leader).filter((pid) => tagOfProcess(pid) === undefined));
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
