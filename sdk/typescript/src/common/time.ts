// The clock and the time limits that a worker's threads and processes share.

/** This limits the grace period after an urgent kill, and after a drain, when the process is about to be killed. */
export const SHORT_GRACE_MS = 2000;
export const TIMER_MS_MAX = 2 ** 31 - 1;

/** Returns the duration of a stage in the range that the API accepts. */
export function stageMs(elapsedMs: number): number {
  return Math.min(Math.max(Math.round(elapsedMs), 1), 2 ** 32 - 1);
}

/** Returns a time that all threads and processes of a worker share. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}
