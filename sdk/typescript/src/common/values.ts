// Makes sure that an input or a result arrives equal. This is the sender's half; conversion.ts is the receiver's.
//
// A value travels in the form in which it was given, and the receiver applies the schema. The sender therefore compares
// the schema's output for the given value with its output for the JSON text. It also adds the defaults that the schema
// generates, such as random ids, which would otherwise differ in each attempt.
import { types } from 'node:util';
import { convert, HAS_TIMESTAMP, type Schema, UnknownMember } from './conversion';
import { ChronosError } from './errors';
import { decode, encode, fitsNumber, isPlain, reencode } from './json';
import { additions, type Container, differences, isContainer, omissions, type Path, placeOf } from './paths';
import { overlapping, valueAt, within, withValues } from './paths';
import { warnOnce } from './warnings';

export interface Sending {
  /** Names the value in messages. */
  what: string;
  task: string;
  /** If true, the whole value must arrive equal, and all defaults are added. */
  isStrict: boolean;
  /** If true, each attempt generates its own defaults, so none are added. */
  omitsDefaults?: boolean;
  /** If true, adding a generated default causes a warning. */
  warnsOfDefaults?: boolean;
  /** The generated defaults are taken from this input of an earlier job. */
  earlier?: { value: unknown } | undefined;
}

/** No schema expects this value, so one that passes it on declares no type for its place. */
const PROBE = new (class Probe {
  readonly isProbe = true;
})();
/** A greater number may be a timestamp in seconds or milliseconds. */
const TIMESTAMP_MIN = 1e9;
/** At most this many fields of a value are tested for being ignored, because each test converts the whole value. */
const TESTED_FIELDS_MAX = 200;

/** Describes the first part of a value that JSON changes. The value must not be circular. */
function lossOf(value: unknown, path: string[] = ['value']): string | undefined {
  let kind: string | undefined;
  if (typeof value === 'number') kind = Number.isFinite(value) ? undefined : String(value);
  else if (typeof value === 'bigint') kind = fitsNumber(String(value)) ? 'a small bigint' : undefined;
  else if (typeof value === 'function' || typeof value === 'symbol') kind = `a ${typeof value}`;
  else if (!isContainer(value)) return undefined;
  else if (!isPlain(value)) kind = `an instance of ${(value.constructor as { name: string } | undefined)?.name ?? 'a class'}`;
  else if (Array.isArray(value) && value.includes(undefined)) kind = 'an array with undefined';
  else {
    for (const key of Object.keys(value)) {
      path.push(key);
      const loss = lossOf(value[key], path);
      if (loss) return loss;
      path.pop();
    }
  }
  return kind && `${kind}${placeOf(path)}`;
}

/** Throws INVALID_ARGUMENT unless a value without a schema arrives equal. `encode` must have accepted the value. */
export function checkExact(value: unknown, what: string, remedy = 'convert it, or declare a schema'): void {
  const loss = lossOf(value);
  if (!loss) return;
  throw new ChronosError('INVALID_ARGUMENT', `${what} has ${loss}, which JSON changes; ${remedy}`);
}

/** Returns the schema's output, or undefined if the schema rejects the value or throws. */
async function outputOf(schema: Schema, { value }: Container): Promise<Container | undefined> {
  try {
    const verdict = await schema['~standard'].validate(value);
    return verdict.issues ? undefined : { value: verdict.value };
  } catch {
    return undefined;
  }
}

/** Returns true if the value may depend on the clock, so that two evaluations can agree by chance. */
function mayBeTime(value: unknown, depth = 0): boolean {
  if (typeof value === 'string') return /\d{4}-\d\d-\d\d|\d{10}/.test(value);
  if (typeof value === 'number' || typeof value === 'bigint') return value > TIMESTAMP_MIN;
  if (types.isDate(value)) return true;
  return isContainer(value) && depth < 4 && Object.values(value).some((item) => mayBeTime(item, depth + 1));
}

/**
 * Throws UnknownMember if the schema ignores a field of the JSON text. A field that the output lacks can also have been
 * transformed, so it counts as ignored only if neither another value nor its absence has an effect.
 */
async function checkKnown(schema: Schema, json: string, output: Container, what: string): Promise<void> {
  const input = { value: decode(json) };
  const omitted = omissions(input, output).slice(0, TESTED_FIELDS_MAX);
  if (omitted.length === 0) return;
  const varies = within(differences(output, { value: await convert(schema, json, what) }));
  const hasEffect = (path: Path, other: unknown): Promise<boolean> =>
    convert(schema, reencode(withValues(input, [path], () => other).value), what).then(
      (value) => !differences(output, { value }).every(varies),
      () => true,
    );
  for (const path of omitted) {
    if ((await hasEffect(path, PROBE)) || (await hasEffect(path, undefined))) continue;
    throw new UnknownMember('INVALID_ARGUMENT', `${what} has an unknown field${placeOf(path)}; remove it, or add it to the schema`);
  }
}

/** Returns the schema's value for a JSON text. In strict mode, a field that the schema would drop is an error. */
export async function received(schema: Schema, json: string, what: string, isStrict: boolean): Promise<unknown> {
  const value = await convert(schema, json, what);
  if (isStrict) await checkKnown(schema, json, { value }, what);
  return value;
}

/** One value on its way through a schema. */
class Transfer {
  private readonly given: Container;

  constructor(
    private readonly schema: Schema,
    value: unknown,
    private readonly json: string,
    private readonly sending: Sending,
  ) {
    this.given = { value: value ?? undefined };
  }

  async run(): Promise<Container> {
    const { given, json } = this;
    const { what, isStrict, omitsDefaults } = this.sending;
    // The receiver can read a timestamp or a long integer in two ways.
    const isUnambiguous = !lossOf(given.value) && !HAS_TIMESTAMP.test(json) && !/\d{16}/.test(json);
    const expected = isUnambiguous ? undefined : await outputOf(this.schema, given);
    const arrived = { value: await received(this.schema, json, what, isStrict) };
    const output = expected ?? arrived;
    const added = additions(given, { value: output.value ?? undefined });
    if (expected) await this.compare(expected, arrived, within(added));
    else if (isStrict) checkExact(given.value, what); // The schema may accept only the JSON form, such as a string for a Date.
    if (added.length === 0 || omitsDefaults) return given;
    const again = await (expected ? outputOf(this.schema, given) : this.receive(json));
    return this.addDefaults(output, added, differences(output, again ?? output));
  }

  /** Returns the value that the receiver makes of a JSON text. Throws INVALID_ARGUMENT if it rejects the text. */
  private async receive(json: string): Promise<Container> {
    return { value: await convert(this.schema, json, this.sending.what) };
  }

  /** Returns the same as `receive` for the JSON form of the value with other values at the paths, or undefined. */
  private async receiveWith(paths: Path[], valueFor: (path: Path) => unknown): Promise<Container | undefined> {
    try {
      return await this.receive(reencode(this.jsonWith(paths, valueFor).value));
    } catch {
      return undefined;
    }
  }

  private jsonWith(paths: Path[], valueFor: (path: Path) => unknown): Container {
    return withValues({ value: decode(this.json) }, paths, valueFor);
  }

  /** Warns if the JSON form changes the schema's output. In strict mode, it throws INVALID_ARGUMENT. */
  private async compare(expected: Container, arrived: Container, isAdded: (path: Path) => boolean): Promise<void> {
    const { schema, given } = this;
    let changed = differences(expected, arrived).filter((path) => {
      const [sent, value] = [valueAt(given, path), valueAt(arrived, path)];
      // A timestamp is the JSON form of a date, so the caller may pass either.
      return !isAdded(path) && !(typeof sent === 'string' && types.isDate(value) && Date.parse(sent) === value.getTime());
    });
    if (changed.length === 0) return;
    const varies = within(differences(expected, (await outputOf(schema, given)) ?? expected));
    changed = changed.filter((path) => !varies(path));
    if (changed.length > 0 && !this.sending.isStrict) {
      const probed = await outputOf(schema, withValues(given, changed, () => PROBE));
      if (probed) changed = changed.filter((path) => valueAt(probed, path) !== PROBE);
    }
    if (!changed[0]) return;
    const problem = `${this.sending.what} would arrive changed${placeOf(changed[0])}`;
    const remedy = 'use a schema that tells its JSON form apart, such as a union with a discriminator';
    if (this.sending.isStrict) throw new ChronosError('INVALID_ARGUMENT', `${problem}; ${remedy}`);
    warnOnce(`in task ${this.sending.task}, ${problem}; ${remedy}`, `${this.sending.task} ${this.sending.what} changes`);
  }

  /** Returns the value with its generated defaults. `varying` are the paths at which two outputs have differed. */
  private async addDefaults(output: Container, added: Path[], varying: Path[]): Promise<Container> {
    const { what, task, isStrict, earlier, warnsOfDefaults } = this.sending;
    const defaultAt = (path: Path): unknown => valueAt(output, path);
    const varies = overlapping(varying);
    const isGenerated = (path: Path): boolean => varies(path) || mayBeTime(defaultAt(path));
    let paths = added.filter((path) => isStrict || isGenerated(path));
    if (paths.length === 0) return this.given;
    if (earlier) return this.jsonWith(paths, (path) => valueAt(earlier, path));

    // A transformation can add fields too. The schema does not read those, or changes them again.
    const changedIn = (other: Container): ((path: Path) => boolean) => overlapping(differences(output, other));
    const probed = await this.receiveWith(paths, () => PROBE);
    if (probed) paths = paths.filter(changedIn(probed));
    while (paths.length > 0) {
      const arrived = await this.receiveWith(paths, defaultAt);
      const isChanged = arrived ? changedIn(arrived) : () => true;
      if (!paths.some(isChanged)) break;
      paths = paths.filter((path) => !isChanged(path));
    }
    const isAdded = within(paths);
    const lost = varying.find((path) => !isAdded(path));
    if (lost) {
      const problem = `the schema of task ${task} makes another value of ${what}${placeOf(lost)} each time`;
      warnOnce(`${problem}; generate that value in a default, or before the call`, `${task} ${what}`);
    }
    const stored = warnsOfDefaults && paths.find(isGenerated);
    if (stored) {
      const problem = `a delayed job of task ${task} stores the default of ${what}${placeOf(stored)} at its submit`;
      const remedy = "set the task's inputDefaults to 'worker' to evaluate it in each attempt, or to 'submit' to keep it";
      warnOnce(`${problem}; ${remedy}`, `${task} stores defaults`);
    }
    return paths.length > 0 ? this.jsonWith(paths, defaultAt) : this.given;
  }
}

/**
 * Returns the value to send, which is `value` itself unless defaults were added. Throws INVALID_ARGUMENT if the schema
 * rejects the value, or in strict mode if it would arrive changed.
 */
export async function sendable(schema: Schema, value: unknown, sending: Sending): Promise<unknown> {
  return (await new Transfer(schema, value, encode(value, sending.what), sending).run()).value ?? value;
}
