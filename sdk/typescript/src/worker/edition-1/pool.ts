// An isolated worker whose processes end the programs of each attempt themselves, and continue after a failure.
import type { Attempt } from '../../handler/attempt';
import { killIsolated } from '../kill';
import type { Finished } from '../pipes';
import { killTree, type Member, Pool } from '../pool';
import { TrackedAttempt } from './attempt';
import { attemptTag } from './leftovers';

/** In a handler process: ends the subprocesses and threads of an attempt that has an outcome, and returns the result. */
export function endLeftovers(attempt: Attempt): Pick<Finished, 'isClean' | 'hasPrograms'> {
  if (!(attempt instanceof TrackedAttempt)) throw new Error('the attempt has not tracked its leftovers');
  return { isClean: !attempt.endLeftovers() && !attempt.wasInterrupted, hasPrograms: attempt.hasPrograms };
}

export class TrackingPool extends Pool {
  protected override readonly tagOf = ({ tag }: Member, serial: number): string => attemptTag(tag, serial);

  protected override finished(member: Member, serial: number, { outcome, isRunning, isClean, hasPrograms, rssBytes }: Finished): void {
    if (hasPrograms) this.host.post({ type: 'tagged', serial, tag: attemptTag(member.tag, serial) });
    // The handler has outlasted its grace period, and must not overlap with a retry.
    if (isRunning) killTree(member.child);
    if (isClean) this.reuse(member, rssBytes);
    else this.retire(member);
    this.host.finish(serial, outcome, true);
  }

  /** Kills the programs of an attempt that was asked to stop, including those that have left its process group. */
  protected override killPrograms({ child, tag, job }: Member): void {
    if (job?.hasExpired !== undefined && child.pid) killIsolated(child.pid, attemptTag(tag, job.serial));
  }

  /** Also starts the replacement, without waiting for the exit. */
  protected override retire(member: Member): void {
    super.retire(member);
    this.add();
  }

  protected override replaceRetired(): void {
    // `retire` has done so.
  }
}
