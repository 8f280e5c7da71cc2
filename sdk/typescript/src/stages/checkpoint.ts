// The checkpoint of one attempt, in the process that runs its handler. The worker and the test helpers share these rules.
//
// Each save contains the changes of all earlier ones, whether or not they have been acknowledged. Concurrent saves therefore
// never lose each other, and the acknowledgement of a save also covers the earlier ones.
//
// A subclass decides how a stopping worker interrupts the handler: ResumableCheckpoint for a resumable task, and otherwise
// AbandoningCheckpoint.
import type { StageOptions } from '../common/context';
import { checkSchema, type Schema } from '../common/conversion';
import { current } from '../common/current';
import { CheckpointError, hasCode, InvalidStage, Stopped } from '../common/errors';
import { encode, lostCollection, reencode } from '../common/json';
import type { Checkpoint } from '../common/schema';
import { checkOptions } from '../common/settings';
import { checkExact, received, sendable } from '../common/values';
import { warnOnce } from '../common/warnings';
import type { User } from './open-transactions';

const BYTES_MAX = 65536;
const STAGES_MAX = 1000;
const NAME_BYTES_MAX = 128;
const DEPTH_MAX = 128;
const STRING_OR_BRACKET = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;

/** The app's rules for JSON values. */
export interface Codec {
  readonly isStrict: boolean;
  readonly decode: (text: string) => unknown;
}

/** The services that a checkpoint needs from its attempt. */
export interface CheckpointOwner {
  /** Sends the JSON text of a checkpoint. `acknowledge` must follow, for this save or a later one. */
  sendSave(number: number, checkpoint: string): void;
  /** Throws if the attempt was asked to stop, even if the caller's signal does not show that. */
  throwIfStopped(): void;
  /** Returns true if the job must be returned instead of starting another stage. `throws` is true if the handler would be notified. */
  wantsReturn(throws: boolean): boolean;
  /** Reports that the function of a stage starts, unless its duration is not recorded. The result must be called at its end, and returns that duration. */
  timeStage?(name: string): (() => number) | undefined;
  /** If true, the checkpoint records which stages are nested. */
  readonly recordsNesting: boolean;
  /** Returns true if a test interrupts the handler now that this stage has been saved. */
  interruptsAfter(name: string): boolean;
  /** Ends the attempt so that the job runs again. If `aborts` is true, it aborts the signal and gives the handler its grace period. */
  returnJob(aborts: boolean): void;
  /** Returns true if the attempt may have been lost without notice, for example while its process was suspended. */
  mayBeLost(): boolean;
}

/** A checkpoint as JSON text. The sizes are those that count toward the limit. */
interface State {
  readonly value: string;
  readonly valueBytes: number;
  /** The elements of the list, without brackets. */
  readonly stages: string;
  readonly stageBytes: number;
}

/** A stage as an assignment has it, with the names of the API. */
interface StoredStage extends Details {
  name?: string;
  result?: unknown;
}

/** These fields of a stage need feature level 9. */
interface Details {
  duration_ms?: number | undefined;
  nested?: boolean | undefined;
}

interface Pending {
  number: number;
  state: State;
  /** If true, a running stage waits for the save, so its promise must settle. */
  isInStage: boolean;
  promise: Promise<void>;
  resolve: () => void;
  reject: (error: Error) => void;
}

const EMPTY: State = { value: 'null', valueBytes: 0, stages: '', stageBytes: 0 };

function sizeOf(json: string): number {
  return json === 'null' ? 0 : Buffer.byteLength(json);
}

function withValue({ stages, stageBytes }: State, json: string): State {
  return { value: json, valueBytes: sizeOf(json), stages, stageBytes };
}

function withStage({ value, valueBytes, stages, stageBytes }: State, name: string, json: string, { duration_ms: durationMs, nested }: Details): State {
  const details = `${durationMs ? `,"duration_ms":${durationMs}` : ''}${nested ? ',"nested":true' : ''}`;
  const stage = `{"name":${JSON.stringify(name)}${json === 'null' ? '' : `,"result":${json}`}${details}}`;
  return { value, valueBytes, stages: stages ? `${stages},${stage}` : stage, stageBytes: stageBytes + Buffer.byteLength(name) + sizeOf(json) };
}

function textOf({ value, stages }: State): string {
  return value === 'null' ? `{"stages":[${stages}]}` : `{"value":${value},"stages":[${stages}]}`;
}

function isTooDeep(json: string): boolean {
  if (json.length <= 2 * DEPTH_MAX) return false;
  let depth = 0;
  for (const [token] of json.matchAll(STRING_OR_BRACKET)) {
    if (token === ']' || token === '}') depth--;
    else if (token.length === 1 && ++depth > DEPTH_MAX) return true;
  }
  return false;
}

/** Returns the error of an invalid value as a CheckpointError of this type, and any other error as it is. */
function asCheckpointError(error: unknown, Type = CheckpointError): unknown {
  return hasCode(error, 'INVALID_ARGUMENT') ? new Type(error.message) : error;
}

export abstract class AttemptCheckpoint {
  /** The cluster has acknowledged this state. */
  private stored: State;
  /** This state includes the pending saves. */
  protected latest: State;
  private lastNumber = 0;
  protected readonly pending: Pending[] = [];
  /** The JSON results of the stages that earlier attempts have finished. */
  protected readonly inherited = new Map<string, string>();
  /** These inherited stages ran inside other stages. */
  protected readonly nested = new Set<string>();
  /** The names of the stages that this attempt is running, has finished or has skipped. */
  protected readonly used = new Set<string>();
  /** The last call of each of these stages has thrown. */
  protected readonly failed = new Set<string>();
  /** The names of the running stages. */
  protected readonly running = new Set<string>();
  /** These functions are called when no stage is running. */
  private readonly onIdle: (() => void)[] = [];
  protected isReturned = false;
  /** If true, the handler has thrown, and only the running stages may finish. */
  protected isFinishing = false;
  /** The number of stages that have finished or are running. */
  private stageCount: number;
  /** If it is set, every save fails with this error. */
  private closedBy: Error | undefined;

  constructor(
    protected readonly task: string,
    checkpoint: Checkpoint | null | undefined,
    private readonly codec: Codec,
    protected readonly owner: CheckpointOwner,
  ) {
    let state = withValue(EMPTY, reencode(checkpoint?.value ?? null));
    for (const { name = '', result, ...details } of (checkpoint?.stages ?? []) as StoredStage[]) {
      const json = reencode(result ?? null);
      this.inherited.set(name, json);
      if (details.nested) this.nested.add(name);
      state = withStage(state, name, json, details);
    }
    this.stored = this.latest = state;
    this.stageCount = this.inherited.size;
  }

  /** Returns a new copy of the last acknowledged value. */
  get saved(): unknown {
    return this.codec.decode(this.stored.value);
  }

  /** Implements `TaskContext.save`. It never throws, but rejects its promise. */
  save(value: unknown): Promise<void> {
    const what = 'the saved value';
    try {
      const json = this.encode(value, what, this.codec.isStrict);
      const commit = (): Promise<void> => this.commit(withValue(this.latest, json), what, this.isNested);
      return this.beforeSave?.()?.then(commit) ?? commit();
    } catch (error) {
      return Promise.reject(asCheckpointError(error) as Error);
    }
  }

  /** Implements both forms of `TaskContext.stage`. */
  stage(name: string, second: unknown, third?: unknown): Promise<unknown> {
    const [options, body] = (third === undefined ? [{}, second] : [second, third]) as [StageOptions<unknown>, unknown];
    return this.callStage(name, options, body);
  }

  /** Calls `runStage`, and decides how its end reaches the handler. */
  protected abstract callStage(name: string, options: StageOptions<unknown>, body: unknown): Promise<unknown>;

  /** Throws if an unfinished stage must not start, or returns a promise that replaces the stage. */
  protected abstract beforeStage(name: string, options: StageOptions<unknown>): Promise<never> | undefined;

  /** Applies the interruption that a test has requested after a saved stage. */
  protected abstract afterStage(name: string, options: StageOptions<unknown>): void;

  /** Throws if the value must not be saved now, or returns a promise that delays the save. */
  protected beforeSave?(): Promise<void> | undefined;

  /** Returns the user that records the database statements of a stage. */
  protected watchStage?(): User;

  /** Throws or rejects if the result of a stage with this user must not be saved. */
  protected checkStage?(name: string, user: User): Promise<void> | undefined;

  /** It is called for each valid call of `stage`. */
  protected onCall?(options: StageOptions<unknown>): void;

  /** It is called if the job is returned without a notice to the handler. */
  protected park?(): void;

  /** Throws if a request to stop or the end of the handler prevents a stage. */
  protected throwIfClosed(name: string): void {
    this.owner.throwIfStopped();
    // A running stage may wait for a nested one, so that must start.
    if (this.isFinishing && !this.isNested) throw new CheckpointError(`the stage "${name}" cannot start after its handler has thrown`, 'FAILED_PRECONDITION');
    if (this.closedBy) throw this.closedBy;
  }

  /** This is true if the caller is inside a running stage. */
  protected get isNested(): boolean {
    return this.running.size > 0 && current.getStore()?.isInStage === true;
  }

  protected async runStage(name: string, options: StageOptions<unknown>, body: unknown): Promise<unknown> {
    this.checkName(name);
    if (typeof body !== 'function') throw new TypeError(`the last argument of the stage "${name}" must be a function, such as () => work()`);
    checkOptions('a stage', options, ['result', 'throwOnReturn']);
    checkSchema(options.result, `the option result of the stage "${name}"`);
    this.onCall?.(options);
    const what = `the result of the stage "${name}"`;
    const json = this.inherited.get(name);
    if (json !== undefined) {
      this.used.add(name);
      return this.read(json, options.result, what);
    }

    const held = this.beforeStage(name, options);
    if (held) return held;
    if (this.stageCount >= STAGES_MAX) {
      throw new InvalidStage(`the stage "${name}" exceeds the limit of ${STAGES_MAX} stages; use save() with a cursor instead`);
    }
    const nested = this.isNested && this.owner.recordsNesting;
    this.used.add(name);
    this.stageCount++;
    this.running.add(name);
    const store = current.getStore();
    let result: unknown;
    try {
      // Another attempt may already have run the stage. A save finds that out.
      if (this.owner.mayBeLost()) await this.commit(this.latest, what, true);
      const stopTiming = this.owner.timeStage?.(name);
      const user = this.watchStage?.();
      const stages = user && { stages: [...(store?.stages ?? []), user] };
      let given: unknown, durationMs: number | undefined;
      try {
        given = await current.run(store && { ...store, isInStage: true, ...stages }, body as () => unknown);
      } finally {
        durationMs = stopTiming?.();
      }
      const check = user && this.checkStage?.(name, user);
      if (check) await check;
      result = await this.finishStage(name, given, options.result, what, { duration_ms: durationMs, nested });
      this.failed.delete(name);
    } catch (error) {
      this.failed.add(name);
      this.used.delete(name);
      this.stageCount--;
      throw error;
    } finally {
      this.running.delete(name);
      if (this.running.size === 0) this.wakeIdle();
    }
    this.afterStage(name, options);
    return result;
  }

  /** Prevents further stages. Returns a promise for the end of the running ones, or undefined if there are none. */
  finish(): Promise<void> | undefined {
    this.isFinishing = true;
    return this.running.size > 0 ? this.idle() : undefined;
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
    if (this.pending.length > 0) this.owner.sendSave(this.lastNumber, textOf(this.latest));
  }

  /** Fails the pending saves and all later ones. The cluster may still store the pending ones. */
  close(error: Error): void {
    this.closedBy ??= error;
    for (const { promise, reject } of this.pending.splice(0)) {
      promise.catch(() => undefined); // A handler does not have to await its last save.
      reject(error);
    }
  }

  protected idle(): Promise<void> {
    return new Promise((resolve) => this.onIdle.push(resolve));
  }

  /** Ends the waits of `idle`. The handler sees the end of its stage before they do. */
  protected wakeIdle(): void {
    for (const wake of this.onIdle.splice(0)) setImmediate(wake);
  }

  /** Returns the job unless that has happened, and then throws Stopped. `stage` decides whether its caller receives that. */
  protected returnJob(aborts: boolean): never {
    if (!this.isReturned) {
      this.owner.throwIfStopped();
      if (this.closedBy) throw this.closedBy;
      this.isReturned = true;
      if (!aborts) this.park?.();
      this.close(new Stopped('shutdown'));
      this.owner.returnJob(aborts);
    }
    throw new Stopped('shutdown');
  }

  private checkName(name: unknown): void {
    // The API cannot represent an unpaired surrogate.
    if (typeof name !== 'string' || !/^[^\p{Cc}\p{Cs}]+$/u.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX) {
      const shown = typeof name === 'string' ? JSON.stringify(name.slice(0, NAME_BYTES_MAX)) : `of the type ${typeof name}`;
      const rule = `use a string with 1 to ${NAME_BYTES_MAX} bytes of valid Unicode and no control characters`;
      throw new InvalidStage(`the stage name ${shown} is invalid; ${rule}`);
    }
    if (this.used.has(name)) {
      throw new InvalidStage(`the stage name "${name}" is used twice in one attempt; give each stage its own name, and in a loop, add the id of the item`);
    }
  }

  /** Saves the result of a stage's function, and returns it as a later attempt would receive it. */
  private async finishStage(name: string, given: unknown, schema: Schema | undefined, what: string, details: Details): Promise<unknown> {
    // Like a handler, a function that was asked to stop may have returned a partial result.
    this.owner.throwIfStopped();
    const { isStrict } = this.codec;
    try {
      const json = this.encode(schema ? await sendable(schema, given, { what, task: this.task, isStrict }) : given, what, isStrict && !schema);
      const result = schema ? await this.read(json, schema, what) : this.codec.decode(json);
      if (schema) this.owner.throwIfStopped(); // A handler that has seen a stop meanwhile may be undoing this stage.
      await this.commit(withStage(this.latest, name, json, details), what, true);
      return result;
    } catch (error) {
      throw asCheckpointError(error, InvalidStage);
    }
  }

  private async read(json: string, schema: Schema | undefined, what: string): Promise<unknown> {
    try {
      return schema ? await received(schema, json, what, this.codec.isStrict) : this.codec.decode(json);
    } catch (error) {
      throw asCheckpointError(error);
    }
  }

  private encode(value: unknown, what: string, isExact: boolean): string {
    const json = encode(value, what);
    if (isTooDeep(json)) throw new CheckpointError(`${what} is nested more than ${DEPTH_MAX} levels deep; save a flatter value`);
    if (isExact) checkExact(value, what);
    const lost = lostCollection(value, json);
    if (lost) warnOnce(`in task ${this.task}, ${what} has a ${lost}, which becomes {}; use an array instead`, `${this.task} checkpoint`);
    return json;
  }

  private commit(state: State, what: string, isInStage: boolean): Promise<void> {
    if (this.closedBy) throw this.closedBy;
    const bytes = state.valueBytes + state.stageBytes;
    if (bytes > BYTES_MAX) {
      const problem = `with ${what}, the checkpoint would have ${bytes} bytes, but the limit is ${BYTES_MAX}`;
      throw new CheckpointError(`${problem}; store large data elsewhere and save a reference to it`);
    }
    this.latest = state;
    const number = ++this.lastNumber;
    let resolve!: Pending['resolve'], reject!: Pending['reject'];
    const promise = new Promise<void>((onSaved, onFailed) => {
      resolve = onSaved;
      reject = onFailed;
    });
    this.pending.push({ number, state, isInStage, promise, resolve, reject });
    this.owner.sendSave(number, textOf(state));
    return promise;
  }
}
