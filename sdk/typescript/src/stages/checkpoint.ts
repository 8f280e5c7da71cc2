// The checkpoint of one attempt, in the process that runs its handler. The worker and the test helpers share these rules.
//
// Each save contains the changes of all earlier ones, whether or not they have been acknowledged. Concurrent saves therefore
// never lose each other, and the acknowledgement of a save also covers the earlier ones.
import { CheckpointError } from '../common/errors';
import { decode, reencode } from '../common/json';
import type { Checkpoint } from '../common/schema';

const BYTES_MAX = 65536;

/** A checkpoint as JSON text. The sizes are those that count toward the limit. */
interface State {
  readonly value: string;
  readonly valueBytes: number;
  /** The elements of the list, without brackets. */
  readonly stages: string;
  readonly stageBytes: number;
  /** The number of values that all attempts have saved. */
  readonly saves: number;
}

/** A stage as an assignment has it, with the names of the API. */
interface StoredStage extends Details {
  name?: string;
  result?: unknown;
}

export interface Details {
  duration_ms?: number | undefined;
  nested?: boolean | undefined;
}

interface Pending {
  number: number;
  state: State;
  promise: Promise<void>;
  resolve: () => void;
  reject: (error: Error) => void;
}

const EMPTY: State = { value: 'null', valueBytes: 0, stages: '', stageBytes: 0, saves: 0 };

function sizeOf(json: string): number {
  return json === 'null' ? 0 : Buffer.byteLength(json);
}

function withValue({ stages, stageBytes }: State, json: string, saves: number): State {
  return { value: json, valueBytes: sizeOf(json), stages, stageBytes, saves };
}

function withStage({ value, valueBytes, stages, stageBytes, saves }: State, name: string, json: string, { duration_ms: durationMs, nested }: Details): State {
  const details = `${durationMs ? `,"duration_ms":${durationMs}` : ''}${nested ? ',"nested":true' : ''}`;
  const stage = `{"name":${JSON.stringify(name)}${json === 'null' ? '' : `,"result":${json}`}${details}}`;
  return { value, valueBytes, saves, stages: stages ? `${stages},${stage}` : stage, stageBytes: stageBytes + Buffer.byteLength(name) + sizeOf(json) };
}

function textOf({ value, stages, saves }: State): string {
  return `{${value === 'null' ? '' : `"value":${value},`}"stages":[${stages}]${saves ? `,"saves":${saves}` : ''}}`;
}

export class AttemptCheckpoint {
  /** The cluster has acknowledged this state. */
  private stored: State;
  /** This state includes the pending saves. */
  private latest: State;
  private lastNumber = 0;
  private readonly pending: Pending[] = [];
  /** The JSON results of the stages that earlier attempts have finished. */
  readonly inherited = new Map<string, string>();
  /** These inherited stages ran inside other stages. */
  readonly nested = new Set<string>();
  /** If it is set, every save fails with the error that it returns. Only `close` sets it. */
  closedBy: (() => Error) | undefined;

  /** `send` sends the JSON text of a checkpoint. `acknowledge` must follow, for that save or a later one. */
  constructor(
    checkpoint: Checkpoint | null | undefined,
    private readonly send: (number: number, checkpoint: string) => void,
    /** This is false if the cluster cannot store the number of saves. */
    private readonly countsSaves: boolean,
  ) {
    let state = withValue(EMPTY, reencode(checkpoint?.value ?? null), checkpoint?.saves ?? 0);
    for (const { name = '', result, ...details } of (checkpoint?.stages ?? []) as StoredStage[]) {
      const json = reencode(result ?? null);
      this.inherited.set(name, json);
      if (details.nested) this.nested.add(name);
      state = withStage(state, name, json, details);
    }
    this.stored = this.latest = state;
  }

  /** Returns a new copy of the last acknowledged value. */
  get saved(): unknown {
    return decode(this.stored.value);
  }

  /** The number of saved values, including the pending ones. */
  get saves(): number {
    return this.latest.saves;
  }

  /** Saves a new value. This and the next two methods throw if the save cannot be sent. `what` names the change in an error. */
  saveValue(json: string, what: string): Promise<void> {
    return this.commit(withValue(this.latest, json, this.saves + Number(this.countsSaves)), what);
  }

  saveStage(name: string, json: string, details: Details, what: string): Promise<void> {
    return this.commit(withStage(this.latest, name, json, details), what);
  }

  /** Saves the checkpoint without a change, which shows whether the attempt still owns its job. */
  confirm(what: string): Promise<void> {
    return this.commit(this.latest, what);
  }

  /** Records the cluster's response to a save. If the cluster has rejected it, `problem` is the reason. */
  acknowledge(number: number, problem?: string): void {
    if (problem === undefined) {
      const later = this.pending.findIndex((save) => save.number > number);
      for (const { state, resolve } of this.pending.splice(0, later < 0 ? Infinity : later)) {
        this.stored = state;
        resolve();
      }
    } else if (number === this.lastNumber) {
      // Otherwise a later save contains the same change, and its response decides.
      this.latest = this.stored;
      for (const { reject } of this.pending.splice(0)) reject(new CheckpointError(`the cluster rejected the save: ${problem}`));
    }
  }

  /** Sends the newest pending save again, to get a new response. */
  repeat(): void {
    if (this.pending.length > 0) this.send(this.lastNumber, textOf(this.latest));
  }

  /** Fails the pending saves and all later ones. The cluster may still store the pending ones. */
  close(error: () => Error): void {
    this.closedBy ??= error;
    for (const { promise, reject } of this.pending.splice(0)) {
      promise.catch(() => undefined); // A handler does not have to await its last save.
      reject(error());
    }
  }

  private commit(state: State, what: string): Promise<void> {
    if (this.closedBy) throw this.closedBy();
    const bytes = state.valueBytes + state.stageBytes;
    if (bytes > BYTES_MAX) {
      const problem = `with ${what}, the checkpoint would have ${bytes} bytes, but the limit is ${BYTES_MAX}`;
      throw new CheckpointError(`${problem}; store large data elsewhere and save a reference to it`);
    }
    this.latest = state;
    const number = ++this.lastNumber;
    const { promise, resolve, reject }: PromiseWithResolvers<void> = Promise.withResolvers();
    this.pending.push({ number, state, promise, resolve, reject });
    this.send(number, textOf(state));
    return promise;
  }
}
