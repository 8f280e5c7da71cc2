/* The time axis of a run. An approval can take days and the steps around it seconds, so the axis shortens long idle periods. */

export interface Period {
  from: number;
  to: number;
}

export interface Scale {
  shortened: Period[];
  positionOf: (ms: number) => number; // from 0 to 1
  timeAt: (position: number) => number;
}

const IDLE_MS_MIN = 5000;
const IDLE_SHARE = 1 / 3; // A shortened period is as wide as this share of the busy time.

/* Returns the parts of @whole that none of the periods @busy covers. */
function idleIn(whole: Period, busy: Period[]): Period[] {
  const idle: Period[] = [];
  let from = whole.from;
  for (const p of [...busy, { from: whole.to, to: whole.to }].sort((a, b) => a.from - b.from)) {
    if (p.from > from) idle.push({ from, to: p.from });
    from = Math.max(from, p.to);
  }
  return idle;
}

const lengthOf = (periods: Period[]): number => periods.reduce((sum, p) => sum + p.to - p.from, 0);

/* The periods @busy must lie within @whole, which must not be empty. An idle period is shortened if it exceeds the busy time. */
export function scaleOf(whole: Period, busy: Period[]): Scale {
  const idle = idleIn(whole, busy);
  const busyMs = lengthOf([whole]) - lengthOf(idle);
  const shortened = busyMs > 0 ? idle.filter((p) => p.to - p.from > Math.max(busyMs, IDLE_MS_MIN)) : [];
  // The scale is linear between these points.
  const times = [whole.from, ...shortened.flatMap((p) => [p.from, p.to]), whole.to];
  let total = 0;
  const offsets = times.map((ms, i) => (total += i > 0 && i % 2 === 0 ? busyMs * IDLE_SHARE : ms - (times[i - 1] ?? ms)));
  const convert = (value: number, from: number[], to: number[]): number => {
    const i = from.findIndex((x) => x > value);
    if (i <= 0) return to.at(i) ?? 0;
    const [[x0 = 0, x1 = 0], [y0 = 0, y1 = 0]] = [from.slice(i - 1), to.slice(i - 1)];
    return y0 + ((value - x0) / (x1 - x0)) * (y1 - y0);
  };
  return {
    shortened,
    positionOf: (ms) => convert(ms, times, offsets) / total,
    timeAt: (position) => convert(position * total, offsets, times),
  };
}
