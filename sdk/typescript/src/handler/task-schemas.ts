// The schemas of an app's tasks, which its client and its workers share.
import type { Schema } from '../common/conversion';
import { reencode } from '../common/json';
import { received } from '../common/values';

/** Specifies whether a submit stores the generated defaults of an input, or the worker evaluates them in each attempt. */
export type InputDefaults = 'submit' | 'worker';

/** Throws TypeError unless the value is undefined or a valid choice. */
export function checkInputDefaults(value: unknown, owner: string): void {
  if (value === undefined || value === 'submit' || value === 'worker') return;
  throw new TypeError(`the option inputDefaults of ${owner} must be 'submit' or 'worker'`);
}

export class TaskSchemas {
  /** The app's task names and keys start with this text. It is empty unless the app is namespaced. */
  prefix = '';
  private readonly inputs = new Map<string, Schema>();
  private readonly inputDefaults = new Map<string, InputDefaults>();
  private readonly results = new Map<string, Schema>();

  /** If `isStrict` is true, a value that no schema describes must arrive equal too. */
  constructor(readonly isStrict: boolean) {}

  get hasResults(): boolean {
    return this.results.size > 0;
  }

  get convertsInputs(): boolean {
    return this.isStrict && this.hasResults;
  }

  set(task: string, input: Schema | undefined, result: Schema | undefined, inputDefaults: InputDefaults | undefined): void {
    if (inputDefaults) this.inputDefaults.set(task, inputDefaults);
    if (input) this.inputs.set(task, input);
    if (result) this.results.set(task, result);
  }

  has(task: string): boolean {
    return this.inputs.has(task) || this.results.has(task);
  }

  inputOf(task = ''): Schema | undefined {
    return this.inputs.get(task);
  }

  inputDefaultsOf(task = ''): InputDefaults | undefined {
    return this.inputDefaults.get(task);
  }

  resultOf(task: string): Schema | undefined {
    return this.results.get(task);
  }

  /** Converts a decoded result of a task. Throws INVALID_ARGUMENT if the task's schema rejects it. */
  async readResult(task: string, result: unknown, what: string): Promise<unknown> {
    // A stored job from before the app became namespaced has the plain name.
    const schema = this.results.get(task) ?? this.results.get(this.prefix + task);
    return schema ? await received(schema, reencode(result ?? null), what, this.isStrict) : result;
  }
}
