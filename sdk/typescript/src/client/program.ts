// Identifies the running program, which distinguishes two programs whose apps have the same name.
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Returns the name in the nearest package.json above the main script, or "" if it is unknown. */
export function programName(): string {
  try {
    for (let path = realpathSync(process.argv[1] ?? ''); process.argv[1] && path !== dirname(path); ) {
      const file = join((path = dirname(path)), 'package.json');
      if (!existsSync(file)) continue;
      const { name } = JSON.parse(readFileSync(file, 'utf8')) as { name?: unknown };
      return typeof name === 'string' && /^[!-~]{1,255}$/.test(name) ? name : '';
    }
  } catch {
    // The program has no script, or its manifest cannot be read.
  }
  return '';
}
