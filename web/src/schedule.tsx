/* One schedule: how long its runs took, what became of each tick, what comes next. */
import { useState } from 'preact/hooks';
import { pause, resume, runNow } from './acts';
import { call, mayPause, maySubmit } from './api';
import { barOfTick, Bars, Legend, summary } from './bars';
import { Explanation } from './explanation';
import { Pager, usePages } from './list';
import { useLoad } from './load';
import { OtherValuesDialog } from './other_values';
import { link } from './route';
import type { PreviewInstant, Schedule, TickOutcome } from './types';
import { Act, Empty, Facts, Heading, Shown, State, Time } from './ui';
import {
  commandText,
  elapsedText,
  isUnwell,
  runState,
  outcomeText,
  plain,
  reasonText,
  relativeText,
  runResultText,
  scheduleState,
  timeText,
  unwellText,
} from './words';

const REFRESH_MS = 5000;
const TICKS = 60;
const NEXT = 20;

function Buttons({ s, reload }: { s: Schedule; reload: () => void }) {
  const [isAsking, setAsking] = useState(false);
  const name = s.spec.name;
  if (!maySubmit()) return null;
  return (
    <div class="acts">
      <Act
        label="Run now"
        kind="main"
        act={async () => {
          await runNow(name);
          reload();
        }}
      />
      <button type="button" onClick={() => { setAsking(true); }}>
        Run with parameters
      </button>
      {mayPause() && !s.finished && (
        <Act label={s.paused ? 'Resume' : 'Pause'} act={() => (s.paused ? resume(name, reload) : pause(name, reload))} />
      )}
      {isAsking && (
        <OtherValuesDialog
          title={`Run ${name} with parameters`}
          spec={s.spec.job}
          hasOverlap
          run={async (values) => {
            const id = await runNow(name, values);
            if (id) location.hash = link('jobs', id);
          }}
          onClose={() => { setAsking(false); }}
        />
      )}
    </div>
  );
}

function Durations({ s, ticks }: { s: Schedule; ticks: TickOutcome[] }) {
  const bars = ticks.map(barOfTick).reverse();
  const most = Math.max(...bars.map((b) => b.took), 0);
  if (bars.length === 0) return null;
  return (
    <section class="durations" aria-labelledby="durations-title">
      <div class="bar">
        <h2 id="durations-title">Durations</h2>
        <span class="quiet">
          {most > 0 && `longest ${elapsedText(most)}`}
          {s.usual_duration_ms > 0 && `, typical ${elapsedText(s.usual_duration_ms)}`}
        </span>
      </div>
      <Bars bars={bars} width={720} height={96} slots={TICKS} label={summary(bars)} />
      <div class="bar quiet" aria-hidden="true">
        <span style={{ marginLeft: `${String((1 - bars.length / TICKS) * 100)}%` }}>
          {bars.length > TICKS / 4 && relativeText(bars[0]?.at ?? 0)}
        </span>
        <span>{relativeText(bars.at(-1)?.at ?? 0)}</span>
      </div>
      <Legend />
    </section>
  );
}

function TickRow({ t }: { t: TickOutcome }) {
  const late = (t.run?.started_at_ms ?? 0) - t.tick_ms;
  const job = t.run?.job_id ?? t.job_id;
  const isByHand = t.reason === 'TICK_REASON_TRIGGER' || t.reason === 'TICK_REASON_BACKFILL';
  return (
    <tr>
      <th scope="row">
        <Time ms={t.tick_ms} exact />
        {t.count > 1 && (
          <>
            {' '}
            to <Time ms={t.last_tick_ms} exact /> <span class="quiet">({t.count} ticks)</span>
          </>
        )}
      </th>
      <td>
        {t.run ? (
          <State state={runState(t.run)} />
        ) : (
          <State state={[outcomeText(t), t.waiting ? 'warn' : t.fired ? 'quiet' : 'off']} />
        )}
      </td>
      <td>
        {plain(reasonText(t))}
        {t.run?.state === 'JOB_STATE_FAILED' && <span class="quiet">; {runResultText(t.run)}</span>}
      </td>
      <td>{job && <a href={link('jobs', job)}>{job}</a>}</td>
      <td class="number">{t.run && t.run.duration_ms > 0 && elapsedText(t.run.duration_ms)}</td>
      <td class="number quiet" data-label="delay">{t.fired && !t.waiting && !isByHand && late >= 0 && elapsedText(late)}</td>
    </tr>
  );
}

function Ticks({ name, first }: { name: string; first: { ticks: TickOutcome[]; next_page_token: string } }) {
  const pages = usePages();
  const token = pages.token;
  const older = useLoad(
    `${name}\n${token}`,
    async () => (token ? call('ListTicks', { name, page_size: TICKS, page_token: token }) : undefined),
    0,
  );
  const page = token ? older.data : first;
  return (
    <section>
      {first.ticks.length === 0 ? (
        <Empty title="No runs yet">See "Next ticks" for the time of the first run.</Empty>
      ) : (
        <table class="list ticks">
          <caption><h2>Ticks</h2></caption>
          <thead>
            <tr>
              <th scope="col">Tick</th>
              <th scope="col">Outcome</th>
              <th scope="col">Reason</th>
              <th scope="col">Job</th>
              <th scope="col" class="number">
                Duration
              </th>
              <th scope="col" class="number">
                Delay
              </th>
            </tr>
          </thead>
          <tbody>
            {page?.ticks.map((t) => (
              <TickRow key={t.ordinal} t={t} />
            ))}
          </tbody>
        </table>
      )}
      <Pager pages={pages} next={page?.next_page_token ?? ''} />
    </section>
  );
}

function Next({ s, instants }: { s: Schedule; instants: PreviewInstant[] }) {
  if (s.spec.after.length > 0)
    return (
      <section>
        <h2>Next ticks</h2>
        <p>
          Runs after{' '}
          {s.spec.after.map((name, i) => (
            <>
              {i > 0 && ', '}
              <a href={link('schedules', name)}>{name}</a>
            </>
          ))}
          .
        </p>
      </section>
    );
  if (instants.length === 0) return <Empty title="No upcoming runs">The schedule has finished, or runs only when triggered manually.</Empty>;
  return (
    <section>
      <table class="list small next">
        <caption><h2>Next ticks</h2></caption>
        <thead>
          <tr>
            <th scope="col">Local time</th>
            <th scope="col">From now</th>
          </tr>
        </thead>
        <tbody>
          {instants.map((i) => (
            <tr key={`${String(i.tick_ms)}${i.local}`} class={i.fires ? '' : 'not'}>
              <th scope="row" title={timeText(i.tick_ms)}>
                {i.local}
                {i.note && <span class="remark">{i.note}</span>}
              </th>
              <td>{i.fires ? relativeText(i.start_ms) : 'not run'}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

const lower = (name: string, prefix: string): string => name.slice(prefix.length).toLowerCase();

function Definition({ s }: { s: Schedule }) {
  const spec = s.spec;
  return (
    <Facts
      rows={[
        ['Cron', spec.cron.length > 0 && <code>{spec.cron.join('; ')}</code>],
        ['Exclude', spec.exclude.length > 0 && <code>{spec.exclude.join('; ')}</code>],
        ['Time zone', spec.cron.length > 0 && (spec.time_zone || 'UTC')],
        ['Command', <code>{plain(commandText(spec.job))}</code>],
        ['Queue', spec.job.queue],
        ['Overlap policy', lower(spec.overlap, 'OVERLAP_POLICY_')],
        ['Missed-tick policy', lower(spec.missed, 'MISSED_POLICY_')],
        ['Labels', Object.entries(spec.labels).map(([k, v]) => `${k}=${v}`).join(', ')],
        ['Changed', <Time ms={s.updated_at_ms} exact />],
        ['Changed by', s.updated_by],
      ]}
    />
  );
}

/* Returns true if the schedule has a problem that Explain reports. Explain omits missed deadlines. */
const isFailing = (s: Schedule): boolean => s.alarm !== '' || s.consecutive_failures > 0;

export function SchedulePage({ name }: { name: string }) {
  const loaded = useLoad(
    name,
    async () => {
      const [{ schedule }, ticks] = await Promise.all([
        call('GetSchedule', { name }),
        call('ListTicks', { name, page_size: TICKS }),
      ]);
      const hasTicks = schedule.spec.cron.length > 0 && !schedule.finished;
      const next = hasTicks ? await call('PreviewSchedule', { name, count: NEXT }) : undefined;
      const why = schedule.paused || isFailing(schedule) ? await call('Explain', { schedule: name }) : undefined;
      return { s: schedule, why, ticks, instants: next?.instants ?? [] };
    },
    REFRESH_MS,
  );
  return (
    <>
      <nav class="path" aria-label="Breadcrumb">
        <a href="#/">Schedules</a>
      </nav>
      <Heading title={name}>{loaded.data && <Buttons s={loaded.data.s} reload={loaded.reload} />}</Heading>
      <Shown of={loaded}>
        {({ s, why, ticks, instants }) => (
          <>
            <p class="state-line">
              <State state={scheduleState(s)} />
              <span>{plain(s.in_words)}</span>
              {!s.paused && s.next_run_ms > 0 && (
                <span class="quiet">
                  next run <Time ms={s.next_run_ms} />
                </span>
              )}
              {s.paused && s.pause_reason && <span class="quiet">{plain(s.pause_reason)}</span>}
            </p>
            {s.spec.description && <p>{plain(s.spec.description)}</p>}
            {why && <Explanation of={why} isBad={isFailing(s)} />}
            {isUnwell(s) && !isFailing(s) && <p class="why bad">{plain(unwellText(s))}</p>}
            <div class="beside">
              <div>
                <Durations s={s} ticks={ticks.ticks} />
                <Ticks name={name} first={ticks} />
              </div>
              <aside aria-label="Next ticks and definition">
                <Next s={s} instants={instants} />
                <h2>Definition</h2>
                <Definition s={s} />
              </aside>
            </div>
          </>
        )}
      </Shown>
    </>
  );
}
