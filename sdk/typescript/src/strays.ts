// Finds subprocesses that a stopped attempt may have started in the asynchronous context of another attempt. This happens
// if jobs share a queue of functions or a connection with callbacks. The worker cannot distinguish such a subprocess from
// the background work of the other attempt, so it only warns. Thread: the main thread.
import type { ChildProcess } from 'node:child_process';
import { sharedByCopies } from './copies';
import type { CurrentAttempt } from './current';
import { unreferenced } from './leftovers';

interface Origin {
  readonly owner: CurrentAttempt;
  readonly startedAt: number;
}

/** The running subprocesses of all attempts, including finished ones. */
const origins = sharedByCopies('origins', () => new Map<ChildProcess, Origin>());

/** Records a subprocess that is being started in the context of `owner`. */
export function recordOrigin(child: ChildProcess, owner: CurrentAttempt): void {
  const startedAt = performance.now();
  child.once('spawn', () => origins.set(child, { owner, startedAt })).once('exit', () => origins.delete(child));
}

/** Warns once of each running subprocess that started after `stopped` did, and whose attempt has finished without a stop. */
export function warnOfStrays(stopped: CurrentAttempt): void {
  for (const [child, { owner, startedAt }] of origins) {
    if (startedAt < stopped.startedAt || !owner.ended || owner.wasInterrupted || unreferenced.has(child)) continue;
    origins.delete(child);
    stopped.link.log(
      `subprocess ${child.pid} (${child.spawnfile}) continues, because it started in the context of the finished job ` +
        `${owner.context.jobId}; if the stopped job ${stopped.context.jobId} started it through a shared queue or ` +
        'connection, wrap the callback in AsyncResource.bind(), or use the option isolate',
    );
  }
}
