// Detects whether a debugger can attach to this process. Thread: the main thread.
import type * as inspector from 'node:inspector';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';

/** Returns true if the inspector listens for a debugger, for example because of --inspect. */
export function isInspectable(): boolean {
  // Some builds of Node.js lack the module, so an import would fail.
  if (!process.features.inspector) return false;
  return (createRequire(resolve(process.execPath))('node:inspector') as typeof inspector).url() !== undefined;
}
