// Ends the subprocesses and threads of a handler.
import { ChildProcess } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import type { Worker as Thread } from 'node:worker_threads';
import { sharedByCopies } from './copies';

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
  if (process.platform !== 'linux' || pids.length === 0) return;
  const parents: [pid: number, parent: number][] = [];
  for (const name of readdirSync('/proc').filter((each) => /^\d+$/.test(each))) {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'latin1');
      parents.push([Number(name), Number(stat.slice(stat.lastIndexOf(')')).split(' ')[2])]);
    } catch {
      // The process has exited.
    }
  }
  const family = new Set(pids);
  for (const member of family) for (const [pid, parent] of parents) if (parent === member) family.add(pid);
  for (const pid of family) if (!pids.includes(pid)) kill(pid);
}

export class Leftovers {
  private readonly running = new Set<ChildProcess | Thread>();

  add(started: ChildProcess | Thread): void {
    this.running.add(started);
    started.once('exit', () => this.running.delete(started));
  }

  /** Ends those that are running, except unreferenced ones unless `all` is true. Returns true if there were any. */
  end(all: boolean): boolean {
    const pids: number[] = [];
    let threads = 0;
    for (const started of this.running) {
      if (!all && unreferenced.has(started)) continue;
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
