// Emits process warnings without flooding the log.

const WARNINGS_MAX = 100;
const warned = new Set<string>();

/** Returns false once the limit of warnings is reached, so that callers can skip an expensive check. */
export function mayWarn(): boolean {
  return warned.size < WARNINGS_MAX;
}

/** Emits a warning, unless one with the same key has been emitted. */
export function warnOnce(message: string, key = message): void {
  if (warned.has(key) || !mayWarn()) return;
  warned.add(key);
  process.emitWarning(`chronos: ${message}`);
}
