// Validates and converts received JSON values with any library that implements Standard Schema, version 1.
import { ChronosError } from './errors';
import { decode, fitsNumber } from './json';
import { type Container, isContainer, parentOf, type Path, valueAt } from './paths';

interface Issue {
  readonly message: string;
  /** Zod has this field, which the standard lacks. */
  readonly code?: unknown;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Verdict<Value> = { readonly value: Value; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** A Standard Schema, such as those of Zod, Valibot and ArkType. It accepts a `Given` and produces a `Value`. */
export interface Schema<Given = unknown, Value = Given> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => Verdict<Value> | Promise<Verdict<Value>>;
    readonly types?: { readonly input: Given; readonly output: Value } | undefined;
  };
}

/** This is the format of `Date.toJSON` and of Python's `datetime.isoformat`, with a time zone. */
const TIMESTAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
/** @internal */
export const HAS_TIMESTAMP = /"\d{4}-\d\d-\d\dT/;
const ISSUES_SHOWN = 5;
/** If the type of at most this many fields is in doubt, all combinations of strings and dates are tried. */
const DOUBTFUL_FIELDS_MAX = 5;

/** @internal A value has a field or an enum member that its schema lacks, so it may come from a newer program. */
export class UnknownMember extends ChronosError {}

const CHOICE_CODES = ['invalid_value', 'invalid_enum_value', 'invalid_literal', 'invalid_union', 'invalid_union_discriminator'];

function isUnknownMember(root: Container, issue: Issue): boolean {
  const isScalar = ['string', 'number'].includes(typeof valueAt(root, ['value', ...keysOf(issue)]));
  return issue.code === 'unrecognized_keys' || (isScalar && CHOICE_CODES.includes(issue.code as string));
}

function keysOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (part) => (typeof part === 'object' ? part.key : part));
}

/** Returns true if the text is a valid timestamp. `Date.parse` alone would turn February 30 into a day in March. */
function isTimestamp(text: string): boolean {
  if (!TIMESTAMP.test(text) || Number.isNaN(Date.parse(text))) return false;
  return new Date(text.slice(0, 10)).getUTCDate() === Number(text.slice(8, 10));
}

/** Returns true if the value is an integer that both a number and a bigint can represent. */
function hasTwoForms(value: unknown): boolean {
  return typeof value === 'bigint' ? fitsNumber(value.toString()) : Number.isSafeInteger(value);
}

/** Returns the paths of the timestamps at or below `start`. */
function timestamps(root: Container, start: Path): Path[] {
  const found: Path[] = [];
  const places: [Path, unknown][] = [[start, valueAt(root, start)]];
  for (const [path, value] of places) {
    if (isContainer(value)) for (const key of Object.keys(value)) places.push([[...path, key], value[key]]);
    else if (typeof value === 'string' && isTimestamp(value)) found.push(path);
  }
  return found;
}

/** Parses the JSON text, and at the paths turns a timestamp into a date, a number into a bigint, or the reverse. */
function parse(json: string, paths: readonly Path[]): Container {
  const root: Container = { value: decode(json, (digits) => Number.isSafeInteger(Number(digits))) };
  const values = paths.map((path) => valueAt(root, path));
  for (const [i, path] of paths.entries()) {
    const [parent, key, value] = [parentOf(root, path), path.at(-1) ?? '', values[i]];
    if (!parent) continue;
    if (typeof value === 'string') parent[key] = new Date(value);
    else parent[key] = typeof value === 'number' ? BigInt(value) : Number(value);
  }
  return root;
}

/** Yields subsets of the paths, starting with the whole set. The elements of an array count as one field. */
function* combinations(paths: readonly Path[]): Generator<Path[]> {
  const names = paths.map((path) => path.map((key) => String(key).replace(/^\d+$/, '')).join());
  const fields = [...new Set(names)];
  if (fields.length > DOUBTFUL_FIELDS_MAX) {
    yield [...paths];
    return;
  }
  for (let mask = 2 ** fields.length - 1; mask > 0; mask--) {
    yield paths.filter((_, i) => (mask >> fields.indexOf(names[i] ?? '')) & 1);
  }
}

/** Returns true if the schema's output has the same timestamp at the path as its input, as a string or a date. */
function isKept(input: Container, output: Container, path: Path): boolean {
  const [given, value] = [valueAt(input, path), valueAt(output, path)];
  return value === given || (value instanceof Date && value.getTime() === new Date(given as string).getTime());
}

/**
 * Offers the timestamps that the schema has not kept as dates too. A schema with a fallback value replaces a timestamp
 * instead of rejecting it, and a union can select a member that lacks the field.
 */
async function avoidLosses(schema: Schema, json: string, dates: Path[], output: Container): Promise<unknown> {
  const input = parse(json, dates);
  const all = timestamps(input, ['value']);
  const kept = all.filter((path) => isKept(input, output, path));
  const lost = all.filter((path) => !isKept(input, output, path));
  // An object that has become null is not omitted, because null can be a fallback.
  const isOmitted = (path: Path): boolean => {
    const end = path.findIndex((_, i) => !parentOf(output, path.slice(0, i + 1)));
    return end >= 0 && isContainer(valueAt(output, path.slice(0, end)));
  };
  const offer = async (more: Path[]): Promise<Container | undefined> => {
    try {
      const verdict = await schema['~standard'].validate(parse(json, [...dates, ...more]).value);
      return verdict.issues ? undefined : { value: verdict.value };
    } catch {
      return undefined; // A function in the schema requires a string.
    }
  };
  for (const more of combinations(lost.filter((path) => !isOmitted(path)))) {
    const other = await offer(more);
    if (other && more.every((path) => isKept(input, other, path))) return other.value;
  }
  // Schemas often omit fields, so these get only one more try.
  const other = lost.some(isOmitted) ? await offer(lost.filter(isOmitted)) : undefined;
  if (!other) return output.value;
  const keeps = (path: Path): boolean => isKept(input, other, path);
  return lost.some(keeps) && kept.every(keeps) ? other.value : output.value;
}

/** @internal Throws unless the option is absent or a schema. */
export function checkSchema(schema: Schema | undefined, what: string): void {
  if (schema === undefined || typeof (schema as Partial<Schema> | null)?.['~standard']?.validate === 'function') return;
  throw new TypeError(`${what} must be a Standard Schema, such as a Zod schema`);
}

/**
 * @internal Returns the schema's value for a JSON text, or throws INVALID_ARGUMENT. JSON has no dates and no
 * undefined, so a timestamp that the schema rejects is offered again as a Date, and a null as undefined. An integer
 * is offered as a number if it is safe and otherwise as a bigint, and then in the other form if that has its digits.
 */
export async function convert(schema: Schema, json: string, what: string): Promise<unknown> {
  const messages = new Map<string, string>();
  const integers = new Set<string>();
  let changed: Path[] = [];
  for (let root = parse(json, changed); ; ) {
    const verdict = await schema['~standard'].validate(root.value);
    if (!verdict.issues) {
      return HAS_TIMESTAMP.test(json) ? avoidLosses(schema, json, changed, { value: verdict.value }) : verdict.value;
    }
    // The first message for a place describes the value that was sent.
    const problems = verdict.issues.map((issue) => {
      const place = keysOf(issue).map(String).join('.');
      if (!messages.has(place)) messages.set(place, issue.message);
      return `${place && `${place}: `}${messages.get(place) ?? ''}`;
    });
    const rejected = verdict.issues.flatMap((issue) => timestamps(root, ['value', ...keysOf(issue)]));
    for (const issue of verdict.issues) {
      const path = ['value', ...keysOf(issue)];
      const place = JSON.stringify(path.map(String));
      if (!hasTwoForms(valueAt(root, path)) || integers.has(place)) continue;
      integers.add(place);
      rejected.push(path);
    }
    if (root.value === null) {
      root.value = undefined;
    } else if (rejected.length > 0) {
      root = parse(json, (changed = [...changed, ...rejected]));
    } else {
      // A union rejects an object as a whole, although only some of its timestamps may be dates.
      for (const some of combinations(changed)) {
        const other = await schema['~standard'].validate(parse(json, some).value);
        if (!other.issues) return other.value;
      }
      const shown = [...new Set(problems)].slice(0, ISSUES_SHOWN).join('; ');
      const type = verdict.issues.some(isUnknownMember.bind(undefined, root)) ? UnknownMember : ChronosError;
      throw new type('INVALID_ARGUMENT', `${what} is invalid: ${shown}`);
    }
  }
}
