// The only reference to the code of edition 1. The package is a single file, so that an application can bundle it. The
// bundler turns require() into a function call, and the modules in edition-1/ are not evaluated before that call.
import type * as tracking from './edition-1/index';

/** @internal Returns the classes that implement the option trackLeftovers. */
export function loadTracking(): typeof tracking {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- An import would evaluate the modules in each program.
  return require('./edition-1/index') as typeof tracking;
}
