// Derives an app's name, and whether it has a namespace, from the arguments of its constructor.
//
// A program for release 0.9.0 had no namespace unless it declared edition 2. With today's defaults, it would rename its tasks,
// queue and keys, and strand its jobs. Such programs are therefore rejected.
import { inspect } from 'node:util';

export interface NamingOptions {
  /** The app's name, unless it is the first argument. It marks the app's workers and schedules, and must be unique in the cluster. */
  name?: string | undefined;
  /**
   * By default, the app's task names and keys start with "NAME:", its schedules with "NAME.", and its default queue is NAME. If
   * this is false, the app uses all names as they are.
   */
  namespaced?: boolean | undefined;
  /** The value 2 is accepted. With the option `name`, it states that the app has a namespace. */
  edition?: number | undefined;
}

function checkEdition(edition: unknown): void {
  if (edition === 1) {
    const remedy = 'delete the option edition, add namespaced: false unless the app already has a namespace';
    throw new RangeError(`edition 1 has been removed; ${remedy}, and read "Before you upgrade" in the changelog`);
  }
  if (edition !== 2) throw new RangeError(`unknown edition ${inspect(edition)}; delete the option edition`);
}

/** @internal Returns the app's name and whether it is namespaced. `first` is the name if it is the first argument. */
export function naming(first: string | undefined, options: NamingOptions): { name: string; isNamespaced: boolean } {
  const { name = first ?? '', namespaced, edition } = options;
  if (edition !== undefined) checkEdition(edition);
  if (namespaced !== undefined && typeof namespaced !== 'boolean') throw new TypeError(`namespaced must be true or false, but it is ${inspect(namespaced)}`);
  if (first !== undefined && options.name !== undefined) throw new TypeError('the first argument of App is its name, so remove the option name');
  if (first === undefined && edition === undefined && namespaced === undefined) {
    const fresh = `for a new app, or one that had edition: 2, write new App('${name || 'shop'}')`;
    const existing = 'for an app that never had a namespace, add namespaced: false, which keeps the names of its tasks, queue, keys and schedules';
    const values = 'then read "Before you upgrade" in the changelog, because values are now checked strictly';
    const move = 'to move it into a namespace, first follow "Moving an app into a namespace" there, with chronos-tasks 0.9.0';
    throw new TypeError(`this App does not state whether it has a namespace; ${fresh}; ${existing}; ${values}; ${move}`);
  }
  if (!/^[\w.-]{0,63}$/.test(name)) throw new TypeError(`invalid app name "${name}"; use at most 63 letters, digits and ._-`);
  if (namespaced === false) return { name, isNamespaced: false };
  if (!name) throw new TypeError("a namespaced app needs a name, as in new App('shop')");
  // The schedules of "shop.eu" would be inside the namespace "shop".
  if (name.includes('.')) throw new TypeError(`the name of the namespaced app ${name} cannot contain a dot; use - or _`);
  return { name, isNamespaced: true };
}
