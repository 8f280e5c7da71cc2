// An attempt that records the subprocesses and threads which start in its asynchronous context.
import { type StopCause, Stopped } from '../../common/errors';
import { Attempt, isLast } from '../../handler/attempt';
import { isInAbandonedHandler, markAbandoned } from './awaited';
import { LACKS_CHANNELS, Leftovers, type Owner, type Started } from './leftovers';

export class TrackedAttempt extends Attempt implements Owner {
  readonly startedAt = performance.now();
  /** If it is defined, this function ends the subprocesses and threads that the abandoned handler starts. */
  private endLate: (() => void) | undefined;
  private started: Leftovers | undefined;

  /** The subprocesses and threads that the handler has started. After the attempt, only `onLateStart` keeps it defined. */
  get leftovers(): Leftovers | undefined {
    return this.ended && !this.onLateStart ? undefined : (this.started ??= new Leftovers());
  }

  /** This is true if the handler has started a subprocess or thread. */
  get hasPrograms(): boolean {
    return this.started !== undefined;
  }

  /** If the abandoned handler calls or awaits the calling code, this function ends the handler's programs. */
  get onLateStart(): (() => void) | undefined {
    return this.isRunning && this.endLate && isInAbandonedHandler() ? this.endLate : undefined;
  }

  /** This is true if the attempt was stopped, and its job can get another one even after a delayed report. */
  get mayBeRepeatedLater(): boolean {
    const reason = this.stopReason;
    if (!(reason instanceof Stopped) || this.isFailing || this.assignment.ends_at_ms !== undefined) return false;
    return reason.cause === 'timeout' ? !isLast(this.assignment) : reason.cause !== 'cancelled';
  }

  protected override checksStopsAtEnd(): boolean {
    return this.hasPrograms;
  }

  /** Ends the subprocesses and threads that the handler has left running, like `Leftovers.end`. */
  endLeftovers(keeps?: (started: Started) => boolean): boolean {
    return this.started?.end(keeps, this.wasInterrupted) ?? false;
  }

  /** Abandons the handler, and ends its programs. `endsLate` includes those that it starts later. */
  abandonWithPrograms(cause: StopCause, endLeftovers: () => void, endsLate: boolean): void {
    this.stop(cause);
    if (endsLate) {
      this.endLate = endLeftovers;
      if (this.settled) markAbandoned(this.settled);
    }
    endLeftovers();
    this.abandon(cause);
  }

  protected override afterError(conclude: () => void): void {
    // Without the channels, a thread that the handler has just started is reported in the next tick.
    if (LACKS_CHANNELS) process.nextTick(conclude);
    else conclude();
  }
}
