// Ends the subprocesses and threads of a handler.
import { ChildProcess } from 'node:child_process';
import type { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';
import { familyOf } from './proc';

export type Started = ChildProcess | Thread;

/** Node.js 18 does not publish the start of a subprocess or thread to a diagnostics channel. */
export const LACKS_CHANNELS = process.versions.node.startsWith('18.');

/** The subprocesses and threads on which `unref` was called. Libraries do so for those that many callers share. */
export const unreferenced = sharedByCopies('unreferenced', () => new WeakSet());

/** Sends SIGKILL to a process, or to a process group if `pid` is negative. */
export function kill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // It has exited, or it belongs to another user.
  }
}

/** Kills all descendants of the processes. Only Linux lists them; on other systems, it does nothing. */
export function killDescendants(pids: readonly number[]): void {
  for (const pid of familyOf(pids).keys()) if (!pids.includes(pid)) kill(pid);
}

/** Kills a running process that leads a group, with its descendants and the group. */
export function killGroup(pid: number): void {
  killDescendants([pid]);
  kill(-pid);
  kill(pid);
}

export class Leftovers {
  private readonly running = new Set<Started>();

  add(started: Started): void {
    this.running.add(started);
    started.once('exit', () => this.running.delete(started));
  }

  /** Ends those that are running, except those for which `keeps` returns true. Returns true if it ended any. */
  end(keeps?: (started: Started) => boolean): boolean {
    const pids: number[] = [];
    let threads = 0;
    for (const started of this.running) {
      if (keeps?.(started)) continue;
      if (started instanceof ChildProcess) {
        if (started.pid) pids.push(started.pid);
      } else {
        threads++;
        void started.terminate();
      }
    }
    this.running.clear();
    killDescendants(pids);
    pids.forEach(kill);
    return pids.length + threads > 0;
  }
}
