// The interface between a worker and the code that runs its handlers. Thread: the main thread.
import type { Assignment, SaveReply } from '../common/assignment';
import type { Outcome } from '../common/context';
import type { StopCause } from '../common/errors';
import type { Attempt, Link } from '../handler/attempt';

/** The services that a runner needs from its worker. */
export interface Host extends Link {
  /** Reports how many handlers the runner can run at a time from now on. */
  setCapacity(capacity: number): void;
  /** Reports the end of an attempt. If `inOrder` is true, the report must not overtake the attempt's events. */
  finish(serial: number, outcome: Outcome<string>, inOrder: boolean): void;
  /** Stops the worker with an error. */
  fail(error: unknown): void;
}

export interface Runner {
  /** This is true if an attempt can start now. */
  readonly isFree: boolean;
  /** This is true if no attempt is running. */
  readonly isIdle: boolean;
  /** Returns false if this attempt must wait although the runner is free. The runner then prepares a process for it. */
  admit?(assignment: Assignment): boolean;
  /** Starts an attempt. If its handler runs on this thread, the result shows whether the attempt has ended. */
  start(serial: number, assignment: Assignment): Pick<Attempt, 'ended' | 'signalsRead'> | undefined;
  /** Asks a handler to stop. */
  stop(serial: number, cause: StopCause): void;
  /** Passes the response to a save to its attempt, unless that has ended. */
  receiveSaveReply(reply: SaveReply): void;
  /** Informs the handlers in other processes that `Link.isDraining` may have changed. */
  announceDrain?(): void;
  /** Ends the programs of a handler that did not stop within its grace period, and frees its slot. */
  abandon(serial: number, cause: StopCause): void;
  /** Calls the success hooks of a job whose result, a JSON text, the cluster has stored. */
  reportSuccess(assignment: Assignment, result: string): void;
  /** Abandons the remaining handlers unless they are kept, waits for the success hooks, and runs the exit hooks. It never throws. */
  close(keepsHandlers: boolean): Promise<void>;
}
