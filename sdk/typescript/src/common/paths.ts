// Finds, compares and replaces the parts of a value.
import { isDeepStrictEqual } from 'node:util';
import { isPlain } from './json';

export type Container = Record<PropertyKey, unknown>;
/** The keys that lead to a value. The first one is "value", because the whole value is in a container too. */
export type Path = readonly PropertyKey[];

export function isContainer(value: unknown): value is Container {
  return typeof value === 'object' && value !== null;
}

/** Returns the container of the last key, or undefined if the path does not exist. */
export function parentOf(root: Container, path: Path): Container | undefined {
  let [parent, value]: [Container | undefined, unknown] = [undefined, root];
  for (const key of path) {
    if (!isContainer(value) || !Object.hasOwn(value, key)) return undefined;
    [parent, value] = [value, value[key]];
  }
  return parent;
}

export function valueAt(root: Container, path: Path): unknown {
  return parentOf(root, path)?.[path.at(-1) ?? ''];
}

/** Returns the path for a message, such as " at items.0.price", or "" for the whole value. */
export function placeOf(path: Path): string {
  return path.length > 1 ? ` at ${path.slice(1).map(String).join('.')}` : '';
}

/** Returns a function that tests whether a path is one of `paths` or lies below one. */
export function within(paths: readonly Path[]): (path: Path) => boolean {
  const texts = new Set(paths.map((path) => JSON.stringify(path)));
  return (path) => path.some((_, i) => texts.has(JSON.stringify(path.slice(0, i + 1))));
}

/** Returns a function that tests whether a path is one of `paths`, or lies above or below one. */
export function overlapping(paths: readonly Path[]): (path: Path) => boolean {
  const above = new Set(paths.flatMap((path) => path.map((_, i) => JSON.stringify(path.slice(0, i)))));
  const isBelow = within(paths);
  return (path) => above.has(JSON.stringify(path)) || isBelow(path);
}

/** Returns a copy of `root` with a new value at each path whose container exists. `root` does not change. */
export function withValues(root: Container, paths: readonly Path[], valueFor: (path: Path) => unknown): Container {
  const result = { ...root };
  const copies = new Set<unknown>();
  for (const path of paths) {
    let parent: unknown = result;
    for (const key of path.slice(0, -1)) {
      if (!isContainer(parent)) break;
      const child = Object.hasOwn(parent, key) ? parent[key] : undefined;
      if (isContainer(child) && !copies.has(child)) copies.add((parent[key] = Array.isArray(child) ? child.slice() : { ...child }));
      parent = child && parent[key];
    }
    if (isContainer(parent)) parent[path.at(-1) ?? ''] = valueFor(path);
  }
  return result;
}

/** Returns the paths at which two values differ. A field that is undefined counts as absent, and -0 as 0. */
export function differences(left: Container, right: Container): Path[] {
  const found: Path[] = [];
  const ancestors = new Set<unknown>(); // The output of a schema can be circular.
  const visit = (a: unknown, b: unknown, path: Path): void => {
    if (a === b || ancestors.has(a)) return;
    if (!isContainer(a) || !isContainer(b) || !isPlain(a) || !isPlain(b) || Array.isArray(a) !== Array.isArray(b)) {
      if (!isDeepStrictEqual(a, b)) found.push(path);
      return;
    }
    ancestors.add(a);
    for (const key of Object.keys(a)) visit(a[key], b[key], [...path, key]);
    for (const key of Object.keys(b)) if (!Object.hasOwn(a, key) && b[key] !== undefined) found.push([...path, key]);
    ancestors.delete(a);
  };
  visit(left, right, []);
  return found;
}

/** Returns the paths at which `output` has a value and `input` has none. */
export function additions(input: unknown, output: unknown, path: PropertyKey[] = [], found: Path[] = []): Path[] {
  if (input === output || !isContainer(input) || !isContainer(output)) return found;
  for (const key of Object.keys(output)) {
    path.push(key);
    if (input[key] === undefined && output[key] !== undefined) found.push([...path]);
    else additions(input[key], output[key], path, found);
    path.pop();
  }
  return found;
}

/**
 * Returns the paths of the fields that `input` has and `output` lacks, outermost first. Of the elements of an array
 * that have the same field and size, only the first one is included.
 */
export function omissions(input: Container, output: Container): Path[] {
  const found = new Map<string, Path>();
  const places: [unknown, unknown, Path][] = [[input.value, output.value, ['value']]];
  for (const [given, kept, path] of places) {
    if (!isContainer(given)) continue;
    const keys: PropertyKey[] = Array.isArray(given) ? [...given.keys()] : Object.keys(given);
    let shape: string | undefined;
    for (const key of keys) {
      const item = isContainer(kept) ? kept[key] : undefined;
      if (isContainer(given[key])) places.push([given[key], item, [...path, key]]);
      if (item !== undefined || typeof key !== 'string') continue;
      shape ??= JSON.stringify([path.filter((part) => typeof part === 'string'), keys.length]);
      if (!found.has(shape + key)) found.set(shape + key, [...path, key]);
    }
  }
  return [...found.values()];
}
