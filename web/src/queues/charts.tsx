/* Bar charts of the history of queues and tasks. */
import { useState } from 'preact/hooks';
import type { ActivityCounts, ActivityHistory } from '../api/types';
import { elapsedText, timeText } from '../ui/words';

export const numberText = (n: number): string => n.toLocaleString('en');

function add(a: ActivityCounts, b: ActivityCounts): ActivityCounts {
  const started = a.started + b.started;
  return {
    start_ms: a.start_ms,
    completed: a.completed + b.completed,
    failed: a.failed + b.failed,
    retried: a.retried + b.retried,
    started,
    wait_mean_ms: (a.wait_mean_ms * a.started + b.wait_mean_ms * b.started) / Math.max(started, 1),
    wait_max_ms: Math.max(a.wait_max_ms, b.wait_max_ms),
  };
}

/* Returns every interval of the period, with the sums over @histories. They must come from one response. */
function intervalsOf(histories: [ActivityHistory, ...ActivityHistory[]]): ActivityCounts[] {
  const [{ start_ms, interval_ms, interval_count }] = histories;
  const zeros = { completed: 0, failed: 0, retried: 0, started: 0, wait_mean_ms: 0, wait_max_ms: 0 };
  const all = Array.from({ length: interval_count }, (_, i) => ({ ...zeros, start_ms: start_ms + i * interval_ms }));
  for (const counts of histories.flatMap((h) => h.intervals)) {
    const i = (counts.start_ms - start_ms) / interval_ms;
    if (all[i]) all[i] = add(all[i], counts);
  }
  return all;
}

interface Series {
  word: string;
  style: string;
  value: (c: ActivityCounts) => number;
  top?: (c: ActivityCounts) => number; // the top of its bar, if it is stacked on the previous series
}

const completed: Series = { word: 'completed', style: 'ok', value: (c) => c.completed };
const failed: Series = { word: 'failed', style: 'bad', value: (c) => c.failed };
const finished: [Series, Series] = [completed, { ...failed, top: (c) => c.completed + c.failed }];
const failures: [Series, Series] = [
  failed,
  { word: 'attempts retried', style: 'off', value: (c) => c.retried, top: (c) => c.failed + c.retried },
];
const waits: [Series, Series] = [
  { word: 'on average', style: 'run', value: (c) => c.wait_mean_ms },
  { word: 'at most', style: 'run faint', value: (c) => c.wait_max_ms },
];

const topOf = (s: Series, c: ActivityCounts): number => (s.top ?? s.value)(c);
const highest = (intervals: ActivityCounts[], s: Series): number => Math.max(...intervals.map((c) => topOf(s, c)));

/* Draws the upper series behind the lower one. A value that is not zero always has a visible height. */
function Shapes({ intervals, series: [lower, upper] }: { intervals: ActivityCounts[]; series: [Series, Series] }) {
  const most = Math.max(highest(intervals, upper), 1);
  const height = (n: number): number => (n > 0 ? Math.max((100 * n) / most, 3) : 0);
  const path = (of: (c: ActivityCounts) => number): string =>
    intervals.map((c, i) => (of(c) > 0 ? `M${String(i)}.1 100h.8v-${of(c).toFixed(1)}h-.8z` : '')).join('');
  const low = (c: ActivityCounts): number => height(lower.value(c));
  return (
    <>
      <path class={upper.style} d={path((c) => (upper.value(c) > 0 ? low(c) + height(topOf(upper, c) - lower.value(c)) : 0))} />
      <path class={lower.style} d={path(low)} />
    </>
  );
}

const frame = (count: number) => ({ viewBox: `0 0 ${String(count)} 100`, preserveAspectRatio: 'none', role: 'img' as const });

/* A small chart of the finished jobs, for a row of a table. */
export function Trend({ history }: { history: ActivityHistory }) {
  const label = `${numberText(history.total.completed)} completed, ${numberText(history.total.failed)} failed`;
  return (
    <svg class="bars trend" {...frame(history.interval_count)} aria-label={label}>
      <Shapes intervals={intervalsOf([history])} series={finished} />
    </svg>
  );
}

interface ChartProps {
  title: string;
  intervals: ActivityCounts[];
  series: [Series, Series];
  format: (n: number) => string;
  unit: string; // follows the highest value
  pointed: number; // the interval under the pointer, or -1
  point: (i: number) => void;
}

/* The legend has the figures of the interval under the pointer, or else of the whole period. */
function Chart({ title, intervals, series, format, unit, pointed, point }: ChartProps) {
  const counts = intervals[pointed] ?? intervals.reduce(add);
  const texts = series.map((s) => `${format(s.value(counts))} ${s.word}`);
  const minuteText = (ms = 0): string => timeText(ms).slice(5, 16);
  const follow = (event: PointerEvent): void => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    point(Math.floor(((event.clientX - box.left) / box.width) * intervals.length));
  };
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <p class="legend">
        {series.map((s, i) => (
          <span key={s.word}>
            <svg class="bars" viewBox="0 0 8 10" aria-hidden="true">
              <rect class={s.style} width={8} height={10} rx={1} />
            </svg>
            {texts[i]}
          </span>
        ))}
      </p>
      <p class="bar">
        <span>
          Peak: {format(highest(intervals, series[1]))} {unit}
        </span>
        {intervals[pointed] && <span>Interval from {minuteText(counts.start_ms)}</span>}
      </p>
      <svg
        class="bars"
        {...frame(intervals.length)}
        aria-label={`${title}: ${texts.join(', ')}`}
        onPointerMove={follow}
        onPointerDown={follow}
        onPointerLeave={(event) => {
          if (event.pointerType === 'mouse') point(-1);
        }}
      >
        {intervals[pointed] && <rect class="off faint" x={pointed} width={1} height={100} />}
        <Shapes intervals={intervals} series={series} />
      </svg>
      <p class="bar">
        <span>{minuteText(intervals[0]?.start_ms)}</span>
        <span>now</span>
      </p>
    </figure>
  );
}

/* Shows the sums over @histories. */
export function Charts({ histories: [first, ...more] }: { histories: ActivityHistory[] }) {
  const [pointed, point] = useState(-1);
  if (!first) return null;
  const minutes = first.interval_ms / 60000;
  const unit = minutes === 1 ? 'per minute' : minutes < 60 ? `in ${String(minutes)} minutes` : `in ${String(minutes / 60)} hours`;
  const shared = { intervals: intervalsOf([first, ...more]), pointed, point };
  return (
    <div class="charts">
      <Chart title="Throughput" series={finished} format={numberText} unit={unit} {...shared} />
      <Chart title="Failures" series={failures} format={numberText} unit={unit} {...shared} />
      <Chart title="Waiting time" series={waits} format={elapsedText} unit="" {...shared} />
    </div>
  );
}
