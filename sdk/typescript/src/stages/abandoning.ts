// The only reference to the code in abandonment/. Like that of tracking.ts, it is not evaluated before its first use.
import type * as abandonment from './abandonment/index';

let loaded: typeof abandonment | undefined;

/** @internal Returns the code for the checkpoints of tasks that are not resumable. */
export function loadAbandonment(): typeof abandonment {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- An import would evaluate the modules in each program.
  return (loaded ??= require('./abandonment/index') as typeof abandonment);
}

/** @internal Returns true if this process has abandoned a handler. */
export function hasSuspendedHandler(): boolean {
  return loaded?.hasSuspendedHandler() === true;
}
