// Validates and converts JSON values with any library that implements Standard Schema, version 1.
import { ChronosError } from './errors';

interface Issue {
  readonly message: string;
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

/** @internal */
export interface TaskSchemas {
  input?: Schema | undefined;
  result?: Schema | undefined;
}

type Container = Record<PropertyKey, unknown>;

/** This is the format of `Date.toJSON` and of Python's `datetime.isoformat`, with a time zone. */
const TIMESTAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
const ISSUES_SHOWN = 5;

function isContainer(value: unknown): value is Container {
  return typeof value === 'object' && value !== null;
}

function keysOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (part) => (typeof part === 'object' ? part.key : part));
}

/** Replaces the timestamps at or below `path` with dates. Returns true if there were any. */
function reviveDates(root: Container, path: readonly PropertyKey[]): boolean {
  let [parent, key]: [Container, PropertyKey] = [root, 'value'];
  for (const next of path) {
    const child: unknown = parent[key];
    if (!isContainer(child) || !Object.hasOwn(child, next)) return false;
    [parent, key] = [child, next];
  }
  let found = false;
  const places: [Container, PropertyKey][] = [[parent, key]];
  for (const [container, name] of places) {
    const value = container[name];
    if (isContainer(value)) {
      for (const child of Object.keys(value)) places.push([value, child]);
    } else if (typeof value === 'string' && TIMESTAMP.test(value) && !Number.isNaN(Date.parse(value))) {
      container[name] = new Date(value);
      found = true;
    }
  }
  return found;
}

/** @internal Throws unless the option is absent or a schema. */
export function checkSchema(schema: Schema | undefined, what: string): void {
  if (schema === undefined || typeof (schema as Partial<Schema> | null)?.['~standard']?.validate === 'function') return;
  throw new TypeError(`${what} must be a Standard Schema, such as a Zod schema`);
}

/**
 * @internal Returns the schema's value for a JSON text, or throws INVALID_ARGUMENT. JSON has no dates and no
 * undefined, so a timestamp that the schema rejects is offered again as a Date, and a null as undefined.
 */
export async function convert(schema: Schema, json: string, what: string): Promise<unknown> {
  const root: Container = { value: JSON.parse(json) };
  const messages = new Map<string, string>();
  for (;;) {
    const verdict = await schema['~standard'].validate(root.value);
    if (!verdict.issues) return verdict.value;
    // The first message for a place describes the value that was sent.
    const problems = verdict.issues.map((issue) => {
      const place = keysOf(issue).map(String).join('.');
      if (!messages.has(place)) messages.set(place, issue.message);
      return `${place && `${place}: `}${messages.get(place) ?? ''}`;
    });
    if (root.value === null) root.value = undefined;
    else if (!verdict.issues.map((issue) => reviveDates(root, keysOf(issue))).includes(true)) {
      const shown = [...new Set(problems)].slice(0, ISSUES_SHOWN).join('; ');
      throw new ChronosError('INVALID_ARGUMENT', `${what} is invalid: ${shown}`);
    }
  }
}
