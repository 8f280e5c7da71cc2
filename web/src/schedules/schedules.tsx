/* All schedules: those that need attention first, then the others by name, as many as fit on a page. */
import { endPause, pause, resume, trigger } from '../ui/acts';
import { withoutColours } from '../ui/ansi';
import { call, caller, isScoped, may } from '../api/api';
import { Bars, Legend, recentBars, runLink, summary } from '../ui/bars';
import { type BulkAction, BulkBar, Check, type Selection, useSelection } from '../ui/bulk';
import { currentFilter, type Filter, FilterForm, type Found, isLabel, Pager, pairsOf, periods, scan, usePages } from '../ui/list';
import { useLoad } from '../api/load';
import { link } from '../ui/route';
import { placesText, status, workersOf } from '../ui/status';
import type { Schedule } from '../api/types';
import { Act, ask, Command, CRON_ENABLE, Empty, Heading, Shown, State, Time } from '../ui/ui';
import {
  countText,
  elapsedText,
  errorLine,
  isStalled,
  isUnwell,
  isWorkflow,
  jobsOf,
  namesText,
  now,
  oneLine,
  pauseText,
  plain,
  problemOf,
  runState,
  scheduleState,
  tookMs,
  unwellText,
  workText,
} from '../ui/words';
import { mayControl, mayTrigger } from '../api/rights';
import { Message } from '../ui/message';

const ROWS = 50;
const UNWELL_ROWS = 20;
const COUNTED = 200;
const SCANNED_PER_CALL = 250;
const REFRESH_MS = 5000;

export const scheduleStates: [string, string][] = [
  ['unwell', 'Needs attention'],
  ['broken', 'Failing'],
  ['late', 'Late'],
  ['unreported', 'Not reported'],
  ['warning', 'Warning'],
  ['paused', 'Paused'],
  ['alarm', 'Alarm'],
];

/* Returns the next schedules that match a filter. The node cannot filter by host, queue or kind of problem, so this function
 * does. @at is the time to which "next run within" refers, and must be the same for all pages. */
export async function findSchedules(f: Filter, at: number, rows: number, token: string): Promise<Found<Schedule>> {
  const workers = await workersOf(f.host);
  const problem = ['broken', 'late', 'unreported', 'warning'].find((kind) => kind === f.state);
  const period = periods[f.time];
  const isFilteredHere = f.host !== '' || f.queue !== '' || problem !== undefined;
  const request = {
    labels: pairsOf('label', f.label, isLabel(f.find) ? f.find : ''),
    search: (isLabel(f.find) ? '' : f.find) || (workers.length === 1 ? workers[0] : ''),
    only_paused: f.state === 'paused',
    only_alarmed: f.state === 'alarm',
    only_unwell: f.state === 'unwell' || problem !== undefined || f.cause !== '',
    cause: f.cause,
    next_before_ms: period ? at + period : 0,
    with_recent: true,
  };
  const matches = (s: Schedule): boolean =>
    jobsOf(s.spec).some((job) => (!f.host || workers.includes(job.host)) && (!f.queue || job.queue === f.queue)) &&
    (!problem || problem === problemOf(s));
  return scan(
    async (page_token, missing) => {
      const page = await call('ListSchedules', { ...request, page_token, page_size: isFilteredHere ? SCANNED_PER_CALL : missing });
      return { items: page.schedules.filter(matches), next: page.next_page_token };
    },
    rows,
    token,
  );
}

export const listSome = (only: { only_unwell?: true; only_paused?: true }, rows: number): Promise<Found<Schedule>> =>
  scan(async (page_token, page_size) => {
    const page = await call('ListSchedules', { ...only, page_size, page_token });
    return { items: page.schedules, next: page.next_page_token };
  }, rows);

const listUnwell = (): Promise<Found<Schedule>> => listSome({ only_unwell: true }, COUNTED);

/* Returns the number of schedules that the user may see, if it is known, and "+" if there are more. The status counts those of
 * all users. */
export function useScheduleCount(): [number | undefined, string] {
  const isPartial = isScoped();
  const { data } = useLoad(String(isPartial), async () => (isPartial ? listSome({}, COUNTED) : undefined), 6 * REFRESH_MS);
  return isPartial ? [data?.items.length, data?.next ? '+' : ''] : [caller.value && status.value?.schedules, ''];
}

/* The totals, regardless of the filter. */
function Totals() {
  const { data } = useLoad('', listUnwell, REFRESH_MS);
  const [count, more] = useScheduleCount();
  const tile = (href: string, label: string, n: number | undefined, tone = '', suffix = '') => (
    <a href={href} class={n ? tone : ''}>
      <strong>{n === undefined ? '-' : n.toLocaleString('en') + suffix}</strong> {label}
    </a>
  );
  const problem = (state: string, label: string) =>
    tile(
      `#/schedules?state=${state}`,
      label,
      data?.items.filter((x) => problemOf(x) === state).length,
      data?.items.some((x) => problemOf(x) === state && scheduleState(x)[1] === 'bad') ? 'bad' : 'warn',
      data?.next ? '+' : '',
    );
  return (
    <nav class="tiles" aria-label="Totals">
      {problem('broken', 'failing')}
      {problem('late', 'late')}
      {data?.items.some((x) => problemOf(x) === 'unreported') && problem('unreported', 'not reported')}
      {problem('warning', 'with a warning')}
      {tile('#/schedules', count === 1 ? 'schedule' : 'schedules', count, '', more)}
    </nav>
  );
}

const pauseOf = (s: Schedule): string => pauseText(s.pause_reason, s.paused_until_ms);
const pauseLine = (pause: string): string => pause && `Paused: ${pause}`;

/* Keeps the schedules with the most common pause. A pause with another reason or end may be that of another user. */
function withOnePause(all: Schedule[]): [Schedule[], string] {
  const [[pause, own] = ['', []], ...others] = [...Map.groupBy(all, pauseOf)].sort((a, b) => b[1].length - a[1].length);
  const kept = others.flatMap(([other, group]) => group.map((s) => `${s.spec.name} (${other || 'no reason'})`));
  const lines = [pauseLine(pause), kept.length > 0 && `Not resumed now, because their pause is different: ${namesText(kept)}`];
  return [own, lines.filter(Boolean).join('\n')];
}

/* The list does not show the reason for a pause, and its rows can move under the pointer. */
async function askToResume(s: Schedule, after: () => void): Promise<void> {
  const { name } = s.spec;
  const text = 'It runs again from its next tick.';
  if (await ask({ title: `Resume ${name}?`, text, warning: pauseLine(pauseOf(s)), label: 'Resume' })) await resume(name, after);
}

const bulkActions: BulkAction<Schedule>[] = [
  {
    verb: 'Pause',
    done: 'paused',
    effect: 'Their ticks are skipped during the pause. Active runs continue.',
    isPause: true,
    applies: (s) => !s.paused && !s.finished && mayControl(s.spec),
    batch: 1,
    run: async (names, tally, how, total) => {
      // The default distinguishes this pause from one that another user has set without a reason.
      const reason = total > 1 && !how?.reason ? 'paused as a group' : how?.reason;
      tally.add(
        await call('PauseSchedule', { name: names[0], ...how, reason, in_group: total > 1 }),
        names,
        'it was already paused',
      );
    },
  },
  {
    verb: 'Resume',
    done: 'resumed',
    effect: 'They run again from their next tick.',
    applies: (s) => s.paused && mayControl(s.spec),
    narrow: withOnePause,
    batch: 1,
    run: async ([name = ''], tally) => {
      const [response, wider] = await endPause(name);
      tally.add({ ...response, changed: response.changed && !wider }, [name], wider || 'it is not paused');
    },
  },
];

function LastRun({ s }: { s: Schedule }) {
  const run = s.last_run;
  if (s.open_job_ids.length > 0) {
    const [id = ''] = s.open_job_ids;
    return (
      <>
        <a href={runLink(s, id)}>
          <State state={s.running_jobs > 0 ? ['Running', 'run'] : ['Waiting', s.waiting_reason ? 'warn' : 'quiet']} />
        </a>
        <span class="quiet">
          {s.running_jobs === 0 && !isStalled(s) ? (
            <Message text={s.waiting_reason} />
          ) : isWorkflow(s.spec) ? (
            countText(s.open_job_ids.length, 'unfinished step')
          ) : s.open_job_ids.length > 1 ? (
            `${String(s.open_job_ids.length)} active runs`
          ) : (
            id
          )}
        </span>
      </>
    );
  }
  if (!run) return <span class="quiet">none yet</span>;
  return (
    <>
      <a href={runLink(s, run.job_id)} aria-label={`${runState(run)[0]}: last run of ${s.spec.name}`}>
        <State state={runState(run)} />
      </a>
      <span class="quiet">
        <Time ms={run.ended_at_ms} />
        {tookMs(run) > 0 && `, took ${elapsedText(tookMs(run))}`}
      </span>
    </>
  );
}

function NextRun({ s }: { s: Schedule }) {
  if (s.finished) return <span class="quiet">none (finished)</span>;
  if (s.paused)
    return (
      <span class="quiet">
        paused
        {s.paused_until_ms > 0 && (
          <>
            , resumes <Time ms={s.paused_until_ms} />
          </>
        )}
      </span>
    );
  if (s.spec.after.length > 0) return <span class="quiet">after {s.spec.after.join(', ')}</span>;
  // Due, and not yet in what was read last.
  return s.next_run_ms > 0 && s.next_run_ms <= now.value ? <>now</> : <Time ms={s.next_run_ms} />;
}

export function LastSuccess({ s }: { s: Schedule }) {
  return (
    <span class="quiet">
      {s.last_success_ms > 0 ? (
        <>
          last success <Time ms={s.last_success_ms} />
        </>
      ) : (
        'no success yet'
      )}
    </span>
  );
}

/* States the problem of a schedule, and the last line of output of its failed run. */
export function Why({ s }: { s: Schedule }) {
  // The description of an open failure includes its output.
  const line =
    s.open_failures === 0 &&
    s.consecutive_failures > 0 &&
    s.last_run?.state === 'JOB_STATE_FAILED' &&
    !errorLine(s.last_run) &&
    s.last_run.last_line;
  if (!isUnwell(s)) return null;
  return (
    <p class="cause">
      <span>
        <Message text={unwellText(s)} />
      </span>
      {line && <code>{plain(withoutColours(line))}</code>}
    </p>
  );
}

function Row({ s, reload, selection }: { s: Schedule; reload: () => void; selection: Selection<Schedule> }) {
  const bars = recentBars(s);
  const name = s.spec.name;
  const command = workText(s.spec).slice(0, 500);
  return (
    <tr>
      <th scope="row" class="name">
        {may('PauseSchedule') && <Check of={selection} items={[s]} label={`Select ${name}`} />}
        <a href={link('schedules', name)}>{name}</a>
        <span class="quiet words">{plain(s.in_words)}</span>
      </th>
      <td class="at-command" title={plain(command, false)}>
        {s.spec.description ? <span>{plain(s.spec.description.slice(0, 500))}</span> : <code>{plain(oneLine(command))}</code>}
      </td>
      <td class="at-host">{plain(placesText(s.spec))}</td>
      <td class="at-state">
        <State state={scheduleState(s)} />
      </td>
      <td class="at-bars">
        <Bars bars={bars} width={160} height={26} slots={20} label={summary(bars)} />
      </td>
      <td class="at-last two">
        <LastRun s={s} />
        {(s.last_run ? s.last_run.state !== 'JOB_STATE_COMPLETED' || s.open_job_ids.length > 0 : isUnwell(s)) && (
          <LastSuccess s={s} />
        )}
      </td>
      <td class="at-next" data-label="next run">
        <NextRun s={s} />
      </td>
      <td class="at-cause">
        <Why s={s} />
      </td>
      {may('TriggerSchedule') && (
        <td class="at-acts">
          <div class="acts">
            {mayTrigger(s.spec) && (
              <Act
                label="Run now"
                about={name}
                act={async () => {
                  await trigger(`Run ${name} now?`, s.spec);
                  reload();
                }}
              />
            )}
            {mayControl(s.spec) && !s.finished && (
              <Act
                label={s.paused ? 'Resume' : 'Pause'}
                about={name}
                act={() => (s.paused ? askToResume(s, reload) : pause(name, reload))}
              />
            )}
          </div>
        </td>
      )}
    </tr>
  );
}

function Table(props: { title: string; schedules: Schedule[]; reload: () => void; selection: Selection<Schedule> }) {
  return (
    <table class={may('TriggerSchedule') ? 'list schedules with-acts' : 'list schedules'}>
      <caption>
        <h2>{props.title}</h2>
      </caption>
      <thead>
        <tr>
          <th scope="col" class="name">
            {may('PauseSchedule') && <Check of={props.selection} items={props.schedules} label={`Select all: ${props.title}`} />}
            Schedule
          </th>
          <th scope="col" class="at-command">
            Description or command
          </th>
          <th scope="col" class="at-host">
            Host
          </th>
          <th scope="col" class="at-state">
            State
          </th>
          <th scope="col" class="at-bars">
            Last 20 runs
          </th>
          <th scope="col" class="at-last">
            Last run
          </th>
          <th scope="col" class="at-next">
            Next run
          </th>
          <th scope="col" class="unseen">
            Problem
          </th>
          {may('TriggerSchedule') && (
            <th scope="col" class="at-acts">
              <span class="unseen">Actions</span>
            </th>
          )}
        </tr>
      </thead>
      <tbody>
        {props.schedules.map((s) => (
          <Row key={s.spec.name} s={s} reload={props.reload} selection={props.selection} />
        ))}
      </tbody>
    </table>
  );
}

const times: [string, string][] = [
  ['1h', 'Due within 1 hour'],
  ['6h', 'Due within 6 hours'],
  ['1d', 'Due within 1 day'],
  ['7d', 'Due within 7 days'],
];

export function Schedules() {
  const filter = currentFilter();
  const { state, key, isSet } = filter;
  const pages = usePages(key);
  const selection = useSelection<Schedule>(key, (s) => s.spec.name);
  const { at } = pages;
  const loaded = useLoad(
    `${key}\n${pages.token}`,
    async () => {
      const [unwell, page] = await Promise.all([
        pages.index === 0 && state === '' ? findSchedules({ ...filter, state: 'unwell' }, at, UNWELL_ROWS, '') : undefined,
        findSchedules(filter, at, ROWS, pages.token),
      ]);
      return { first: unwell?.items ?? [], hasMoreUnwell: Boolean(unwell?.next), page };
    },
    REFRESH_MS,
  );
  const table = (title: string, schedules: Schedule[]) =>
    schedules.length > 0 && <Table title={title} schedules={schedules} reload={loaded.reload} selection={selection} />;

  return (
    <>
      <Heading title="Schedules">
        <div class="acts">
          <a class="button" href="#/calendars">
            Calendars
          </a>
          {may('ListDeletedSchedules') && (
            <a class="button" href="#/deleted">
              Deleted
            </a>
          )}
          {may('CreateSchedule') && (
            <a class="button main" href="#/new">
              New schedule
            </a>
          )}
        </div>
      </Heading>
      <Totals />
      <FilterForm search="Name, host or command" states={scheduleStates} times={times} />
      {filter.cause && (
        <p>
          These schedules have one cause. <a href="#/schedules?state=unwell">Show all schedules that need attention</a>
        </p>
      )}
      <Shown of={loaded}>
        {({ first, hasMoreUnwell, page }) => {
          const others = state === '' ? page.items.filter((s) => !isUnwell(s)) : page.items;
          const shown = [...first, ...others];
          return (
            <>
              <BulkBar
                noun="schedule"
                selection={selection}
                shown={shown}
                hasMore={pages.index > 0 || page.next !== ''}
                isFiltered={isSet}
                search={(rows, token) => findSchedules(filter, at, rows, token)}
                actions={may('PauseSchedule') ? bulkActions : []}
                reload={loaded.reload}
              />
              {table('Needs attention', first)}
              {hasMoreUnwell && (
                <p>
                  <a href="#/schedules?state=unwell">Show all schedules that need attention</a>
                </p>
              )}
              {table(first.length > 0 ? 'Other schedules' : isSet ? 'Matching schedules' : 'All schedules', others)}
              {shown.length === 0 && page.next && (
                <Empty title="No matches so far">Select Next to search the remaining schedules.</Empty>
              )}
              {shown.length === 0 && pages.index === 0 && !page.next && (
                <Empty title={isSet ? 'No schedules match the filter' : 'No schedules yet'}>
                  {isSet ? (
                    <a href="#/schedules">Show all</a>
                  ) : (
                    <>
                      To let Chronos run the crontabs of a host, run this there as root: <Command text={CRON_ENABLE} />
                    </>
                  )}
                </Empty>
              )}
              <div class="below">
                {shown.length > 0 && <Legend />}
                <Pager pages={pages} next={page.next} toTop />
              </div>
            </>
          );
        }}
      </Shown>
    </>
  );
}
