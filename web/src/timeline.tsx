/* Schedules on one time axis: a day back, what became of each tick; a day ahead, when each comes. */
import { call } from './api';
import { barOfTick, type Bar } from './bars';
import { Pager, usePages } from './list';
import { useLoad } from './load';
import { link } from './route';
import type { Schedule } from './types';
import { Empty, Heading, Shown } from './ui';
import { elapsedText, isLocalTime, now, plain, relativeText, timeText } from './words';

const HOUR_MS = 3600000;
const DAY_MS = 24 * HOUR_MS;
const ROWS = 25;
/* Of each schedule and direction. What is beyond is drawn as a band: it comes closer than marks can show. */
const MARKS = 200;
const REFRESH_MS = 30000;
const WIDTH = 960;
const HEIGHT = 22;

const legend = [
  ['ok', 'completed'],
  ['bad', 'failed (taller mark)'],
  ['off', 'cancelled'],
  ['next', 'upcoming (width is the typical duration)'],
  ['band', "older ticks (see the schedule's page)"],
];

interface Row {
  s: Schedule;
  past: Bar[];
  pastFrom: number; // marks are complete since then
  next: { at: number; took: number }[];
  nextTo: number; // and until then
}

async function rowOf(s: Schedule, at: number): Promise<Row> {
  const name = s.spec.name;
  const hasNext = s.spec.cron.length > 0 && !s.finished && !s.paused;
  const [past, next] = await Promise.all([
    call('ListTicks', { name, page_size: MARKS }),
    hasNext ? call('PreviewSchedule', { name, count: MARKS }) : undefined,
  ]);
  const bars = past.ticks.map(barOfTick);
  const instants = (next?.instants ?? []).filter((i) => i.fires);
  return {
    s,
    past: bars.filter((b) => b.at > at - DAY_MS),
    pastFrom: past.next_page_token ? (bars.at(-1)?.at ?? 0) : 0,
    next: instants.filter((i) => i.start_ms < at + DAY_MS).map((i) => ({ at: i.start_ms, took: s.usual_duration_ms })),
    nextTo: instants.length >= MARKS ? (instants.at(-1)?.start_ms ?? Infinity) : Infinity,
  };
}

function Axis({ at }: { at: number }) {
  const step = 6 * HOUR_MS;
  const shift = isLocalTime.value ? new Date(at).getTimezoneOffset() * 60000 : 0;
  // There the word "now" stands.
  const near = (innerWidth < 860 ? 7 : 2) * HOUR_MS;
  const first = Math.ceil((at - DAY_MS - shift) / step) * step + shift;
  const marks = Array.from({ length: 8 }, (_, i) => first + i * step).filter((ms) => ms < at + DAY_MS - near / 2);
  return (
    <div class="axis" aria-hidden="true">
      {marks.map((ms) => (
        <span key={ms} class={ms < at && ms > at - near ? 'near' : ''} style={{ left: `${String(((ms - at + DAY_MS) / (2 * DAY_MS)) * 100)}%` }}>
          {timeText(ms).slice(11, 16)}
        </span>
      ))}
      <span class="now" style={{ left: '50%' }}>
        now
      </span>
    </div>
  );
}

interface Mark {
  x: number;
  width: number;
  kind: string;
  text: string;
}

const xOf = (ms: number, at: number): number => ((ms - at + DAY_MS) / (2 * DAY_MS)) * WIDTH;
/* At least two pixels, also where the axis is a phone's width. */
const wide = (ms: number): number => Math.max(innerWidth < 860 ? 6 : 2, (ms / (2 * DAY_MS)) * WIDTH);

function comingText(n: Row['next'][0]): string {
  const usual = n.took > 0 ? `, usually takes ${elapsedText(n.took)}` : '';
  return `${timeText(n.at)}, ${relativeText(n.at)}${usual}`;
}

/* Marks that touch are one: nobody could tell them apart, and a browser would draw thousands. */
function joined(marks: Mark[]): Mark[] {
  const out: Mark[] = [];
  for (const m of marks) {
    const last = out.at(-1);
    if (last?.kind === m.kind && m.x < last.x + last.width + 0.5)
      out[out.length - 1] = { ...last, width: Math.max(last.width, m.x + m.width - last.x), text: `from ${last.text.replace(/^from /, '')}` };
    else out.push(m);
  }
  return out;
}

function Line({ row, at }: { row: Row; at: number }) {
  const next = joined(row.next.map((n) => ({ x: xOf(n.at, at), width: wide(n.took), kind: 'next', text: comingText(n) })));
  const past = joined(row.past.map((b) => ({ x: xOf(b.at, at), width: wide(b.took), kind: b.kind, text: b.text })).reverse());
  const failed = row.past.filter((b) => b.kind === 'bad').length;
  const label =
    `${String(row.past.length)}${row.pastFrom > at - DAY_MS ? ' or more' : ''} ticks in the last 24 hours` +
    `${failed > 0 ? `, ${String(failed)} failed` : ''}; ` +
    `${String(row.next.length)}${row.nextTo < at + DAY_MS ? ' or more' : ''} in the next 24 hours`;
  return (
    <svg class="bars line" role="img" aria-label={label} viewBox={`0 0 ${String(WIDTH)} ${String(HEIGHT)}`} preserveAspectRatio="none">
      {row.pastFrom > at - DAY_MS && (
        <rect class="band" x={0} y={5} width={xOf(row.pastFrom, at)} height={12}>
          <title>{`Many ticks: ${plain(row.s.in_words)}`}</title>
        </rect>
      )}
      {row.nextTo < at + DAY_MS && (
        <rect class="next" x={xOf(row.nextTo, at)} y={5} width={WIDTH - xOf(row.nextTo, at)} height={12}>
          <title>{`Many ticks: ${plain(row.s.in_words)}`}</title>
        </rect>
      )}
      {[...past, ...next].map((m) => (
        <rect
          key={`${m.kind}${String(m.x)}`}
          class={m.kind}
          x={m.x}
          y={m.kind === 'bad' ? 1 : 5}
          width={m.width}
          height={m.kind === 'bad' ? 20 : 12}
        >
          <title>{plain(m.text)}</title>
        </rect>
      ))}
    </svg>
  );
}

export function Timeline() {
  const pages = usePages();
  const token = pages.token;
  const loaded = useLoad(
    token,
    async () => {
      const at = now.value;
      const page = await call('ListSchedules', { page_size: ROWS, page_token: token });
      const rows = await Promise.all(page.schedules.map((s) => rowOf(s, at)));
      return { at, rows, next: page.next_page_token };
    },
    REFRESH_MS,
  );
  return (
    <>
      <Heading title="Timeline">
        <p class="quiet">The last 24 hours and the next 24 hours</p>
      </Heading>
      <Shown of={loaded}>
        {({ at, rows, next }) => (
          <>
            {rows.length === 0 ? (
              <Empty title="No schedules yet">
                See <a href="#/">Schedules</a> to create one.
              </Empty>
            ) : (
              <div class="timeline">
                <Axis at={at} />
                <ul>
                  {rows.map((row) => (
                    <li key={row.s.spec.name}>
                      <a href={link('schedules', row.s.spec.name)}>{row.s.spec.name}</a>
                      <Line row={row} at={at} />
                    </li>
                  ))}
                </ul>
              </div>
            )}
            <div class="below">
              <p class="legend">
                {legend.map(([kind, word]) => (
                  <span key={kind}>
                    <svg class="bars line" viewBox="0 0 8 22" aria-hidden="true">
                      <rect class={kind} y={kind === 'bad' ? 1 : 5} width={6} height={kind === 'bad' ? 20 : 12} />
                    </svg>
                    {word}
                  </span>
                ))}
              </p>
              <Pager pages={pages} next={next} />
            </div>
          </>
        )}
      </Shown>
    </>
  );
}
