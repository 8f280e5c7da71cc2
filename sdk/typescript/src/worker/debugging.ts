// Detects whether a debugger can attach to this process. Thread: the main thread.
import type * as inspector from 'node:inspector';

/** Returns true if the inspector listens for a debugger, for example because of --inspect. */
export function isInspectable(): boolean {
  // Some builds of Node.js lack the module, so an import would fail. Bundlers rewrite the other ways to load it.
  if (!process.features.inspector) return false;
  const loader: object & { getBuiltinModule?: (name: 'node:inspector') => typeof inspector } = process;
  if (loader.getBuiltinModule) return loader.getBuiltinModule('node:inspector').url() !== undefined;
  return /(^|\s)--inspect(-brk|-wait)?(=|\s|$)/.test([...process.execArgv, process.env.NODE_OPTIONS].join(' '));
}
