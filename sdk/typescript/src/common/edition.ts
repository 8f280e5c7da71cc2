// An edition is a named set of defaults (ADR-0107). Other modules test the options, and never the edition's number.
import { inspect } from 'node:util';

export interface EditionOptions {
  /** Selects the defaults of the other options. Use 2 for a new app. The default is 1, which behaves like release 0.7.0. */
  edition?: number | undefined;
  /**
   * If true, as in edition 2, the app's task names and keys start with "NAME:", its schedules with "NAME.", and its
   * default queue is NAME.
   */
  namespaced?: boolean | undefined;
  /**
   * If true, as in edition 1, a worker replaces methods of Node.js to find the attempt that has started each subprocess
   * and thread. If false, they belong to the handler's process, and `isolate` ends that process unless the attempt completes.
   */
  trackLeftovers?: boolean | undefined;
  /** If true, as in edition 2, `context.signal` is aborted after a handler has thrown. */
  abortOnFailure?: boolean | undefined;
}

/** The default of each option in edition 1 and in edition 2. docs/reference/editions.md has the same table. */
export const EDITIONS = {
  namespaced: [false, true],
  strict: [false, true],
  trackLeftovers: [true, false],
  abortOnFailure: [false, true],
  /** This is an option of a worker. Without `isolate`, it is false in all editions. */
  captureLogs: [true, false],
  /** This is an option of a worker too. */
  inspectProcesses: [false, true],
} as const;

/** The values of the options whose defaults depend on the edition. */
export type Rules = Readonly<Record<keyof typeof EDITIONS, boolean>>;

const LATEST = EDITIONS.strict.length;

/** @internal Returns the given options, with the edition's defaults for the others. Throws if the edition is unknown. */
export function resolveEdition(options: EditionOptions & Partial<Rules>): Rules {
  const { edition = 1 } = options;
  if (!Number.isInteger(edition) || edition < 1 || edition > LATEST) {
    throw new RangeError(`the edition ${inspect(edition)} is unknown; use a number from 1 to ${LATEST}, or upgrade chronos-tasks`);
  }
  const entries = Object.entries(EDITIONS).map(([name, values]) => [name, options[name as keyof Rules] ?? values[edition - 1]]);
  return Object.fromEntries(entries) as Rules;
}
