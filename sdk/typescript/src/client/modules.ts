// Relates declared schedules to modules, so that a forgotten import does not delete them.
import { existsSync, realpathSync } from 'node:fs';
import { dirname, isAbsolute, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { getCallSites } from 'node:util';

/** This is the limit of `getCallSites`. */
const FRAMES_MAX = 200;

/** Returns the path of a script, or "" if it is not a file. */
function pathOf(script: string): string {
  return script.startsWith('file:///') ? fileURLToPath(script) : isAbsolute(script) ? script : '';
}

/**
 * Returns the path of the innermost module whose top-level code is running, or "". A function that declares a schedule
 * for its caller is skipped, because importing its module declares nothing.
 */
export function runningModule(): string {
  // The inspector lists the compiled scripts, so their sources must not replace them.
  const site = getCallSites(FRAMES_MAX, { sourceMap: false }).find(({ functionName, scriptName }) => !functionName && pathOf(scriptName));
  return pathOf(site?.scriptName ?? '');
}

/** Returns the name of a module, which is its path relative to the one that creates the app. It is "" for that one, and if unknown. */
export function moduleName(path: string, appModule: string): string {
  return path && appModule && path !== appModule ? relative(dirname(appModule), path) : '';
}

/** Returns the paths of the loaded scripts. Only the inspector lists ES modules, so the set is empty without it. */
function loadedScripts(): Set<string> {
  const paths = new Set<string>();
  try {
    const session = new (process.getBuiltinModule('node:inspector').Session)();
    session.connect();
    session.on('Debugger.scriptParsed', ({ params }) => paths.add(pathOf(params.url)));
    session.post('Debugger.enable'); // It emits the events before it returns.
    session.disconnect();
  } catch {
    // All modules then count as not imported, so the deletion of their schedules needs a confirmation.
  }
  return paths;
}

/** Returns the modules among `names` that exist, but that this program has not imported. */
export function unimported(names: Iterable<string>, appModule: string): Set<string> {
  const pathOfName = (name: string): string => resolve(dirname(appModule), name);
  const existing = [...names].filter((name) => name && appModule && existsSync(pathOfName(name)));
  const loaded = existing.length > 0 ? loadedScripts() : new Set();
  return new Set(existing.filter((name) => !loaded.has(pathOfName(name)) && !loaded.has(realpathSync(pathOfName(name)))));
}
