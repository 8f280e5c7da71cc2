// Queues the saves of a worker's attempts, so that they share requests. Thread: the poller.
//
// An attempt has at most one save in a request, and only its newest save waits. Its last report waits for both, because the
// cluster rejects a save that follows that report.
import type { SaveReply } from '../common/assignment';

const SAVES_MAX = 4096;
const CHARACTERS_MAX = 1 << 19;

export interface Save {
  serial: number;
  /** The JSON text of the AttemptRef. */
  ref: string;
  number: number;
  /** The JSON text of the checkpoint. */
  checkpoint: string;
}

export class Saves {
  /** The newest unsent save of each attempt, by serial number. */
  private readonly unsent = new Map<number, Save>();
  /** The serial numbers of the attempts that have a save in a request. */
  private readonly sending = new Set<number>();
  /** The functions that queue the last reports of attempts with unacknowledged saves. */
  private readonly deferred = new Map<number, () => void>();
  /** The number of saves in a request. It shrinks to isolate a save whose request is rejected as a whole. */
  private countMax = SAVES_MAX;

  get hasUnsent(): boolean {
    return this.unsent.size > 0;
  }

  /** The number of attempts whose last reports wait for their saves. */
  get deferredCount(): number {
    return this.deferred.size;
  }

  add(save: Save): void {
    this.unsent.set(save.serial, save);
  }

  /** Returns true if the attempt has a save without a response. */
  isPending(serial: number): boolean {
    return this.unsent.has(serial) || this.sending.has(serial);
  }

  /** Calls `report` when the pending saves of the attempt have their responses. */
  defer(serial: number, report: () => void): void {
    this.deferred.set(serial, report);
  }

  /** Returns the saves for the next request. One of the three methods below must follow. */
  take(): Save[] {
    const saves: Save[] = [];
    let size = 0;
    for (const save of this.unsent.values()) {
      if (saves.length >= this.countMax || size >= CHARACTERS_MAX) break;
      if (this.sending.has(save.serial)) continue;
      this.unsent.delete(save.serial);
      this.sending.add(save.serial);
      size += save.checkpoint.length;
      saves.push(save);
    }
    return saves;
  }

  /** Records the response to a request, and returns the replies for the handlers. */
  acknowledged(saves: Save[], response: string): SaveReply[] {
    // A minimal response has no results if all saves have succeeded.
    const { results = [] } = JSON.parse(response) as { results?: { stale?: boolean; error?: string }[] };
    this.countMax = Math.min(this.countMax * 2, SAVES_MAX);
    return saves.map((save, i) => {
      const { stale, error } = results[i] ?? {};
      return this.settle(save, stale ? { isStale: true } : error ? { problem: error } : {});
    });
  }

  /** Records that a node or a proxy has rejected the content of a request. Returns the replies for the handlers. */
  rejected(saves: Save[], problem: string): SaveReply[] {
    this.countMax = Math.ceil(saves.length / 2);
    if (saves.length === 1) return saves.map((save) => this.settle(save, { problem }));
    this.putBack(saves);
    return [];
  }

  /** Queues the saves of a failed request again, unless newer ones have replaced them. */
  putBack(saves: Save[]): void {
    for (const save of saves) {
      this.sending.delete(save.serial);
      if (!this.unsent.has(save.serial)) this.add(save);
    }
  }

  private settle({ serial, number }: Save, result: Omit<SaveReply, 'serial' | 'number'>): SaveReply {
    this.sending.delete(serial);
    const report = this.unsent.has(serial) ? undefined : this.deferred.get(serial);
    if (report) {
      this.deferred.delete(serial);
      report();
    }
    return { serial, number, ...result };
  }
}

/** Returns the JSON text of the report for a save. */
export function saveText({ ref, number, checkpoint }: Save): string {
  return `{"attempt":${ref},"outcome":"ATTEMPT_OUTCOME_SAVED","save_number":${number},"checkpoint":${checkpoint}}`;
}
