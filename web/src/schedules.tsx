/* All schedules: those that need attention first, then the others by name, as many as fit on a page. */
import { pause, resume, runNow } from './acts';
import { call, mayPause, maySubmit } from './api';
import { Bars, Legend, recentBars, summary } from './bars';
import { currentFilter, FilterForm, Pager, usePages } from './list';
import { useLoad } from './load';
import { link } from './route';
import type { Methods, Schedule } from './types';
import { Act, Command, Empty, Heading, Shown, State, Time } from './ui';
import { elapsedText, isStalled, isUnwell, jobState, now, plain, runResultText, scheduleState, unwellText } from './words';

const ROWS = 50;
const UNWELL_ROWS = 20;
const REFRESH_MS = 5000;
/* A page of the node may hold less than was asked for, when few schedules fit the filter. */
const CALLS_MAX = 20;

type Request = Methods['ListSchedules'][0];

interface Page {
  schedules: Schedule[];
  next: string;
}

async function fill(request: Request, rows: number, token: string): Promise<Page> {
  const schedules: Schedule[] = [];
  let next = token;
  for (let i = 0; i < CALLS_MAX && schedules.length < rows; i++) {
    const answer = await call('ListSchedules', {
      ...request,
      page_size: rows - schedules.length,
      page_token: next,
    });
    schedules.push(...answer.schedules);
    next = answer.next_page_token;
    if (!next) break;
  }
  return { schedules, next };
}

/* "team=billing report": labels, and a part of the name. */
export function filterOf(text: string, state: string): Request {
  const words = text.split(/\s+/).filter(Boolean);
  const labels = words.filter((w) => w.includes('=')).map((w) => [w.slice(0, w.indexOf('=')), w.slice(w.indexOf('=') + 1)]);
  return {
    labels: Object.fromEntries(labels) as Record<string, string>,
    search: words.find((w) => !w.includes('=')) ?? '',
    only_paused: state === 'paused',
    only_alarmed: state === 'alarm',
    only_broken: state === 'broken',
    only_unwell: state === 'unwell',
    with_recent: true,
  };
}

function LastRun({ s }: { s: Schedule }) {
  const run = s.last_run;
  if (s.open_job_ids.length > 0) {
    const [id = ''] = s.open_job_ids;
    return (
      <>
        <a href={link('jobs', id)}>
          <State state={s.running_jobs > 0 ? ['Running', 'run'] : ['Waiting', 'warn']} />
        </a>
        <span class="quiet">
          {s.running_jobs === 0 && !isStalled(s)
            ? plain(s.waiting_reason)
            : s.open_job_ids.length > 1
              ? `${String(s.open_job_ids.length)} active runs`
              : id}
        </span>
      </>
    );
  }
  if (!run) return <span class="quiet">none yet</span>;
  return (
    <>
      <a href={link('jobs', run.job_id)} aria-label={`${jobState(run.state)[0]}: last run of ${s.spec.name}`}>
        <State state={jobState(run.state)} />
      </a>
      <span class="quiet">
        <Time ms={run.ended_at_ms} />
        {run.duration_ms > 0 && `, took ${elapsedText(run.duration_ms)}`}
      </span>
    </>
  );
}

function NextRun({ s }: { s: Schedule }) {
  if (s.finished) return <span class="quiet">none (finished)</span>;
  if (s.paused)
    return (
      <span class="quiet">
        paused{s.paused_until_ms > 0 && <>, resumes <Time ms={s.paused_until_ms} /></>}
      </span>
    );
  if (s.spec.after.length > 0) return <span class="quiet">after {s.spec.after.join(', ')}</span>;
  // Due, and not yet in what was read last.
  return s.next_run_ms > 0 && s.next_run_ms <= now.value ? <>now</> : <Time ms={s.next_run_ms} />;
}

/* What is wrong, and what the last run said last. */
function Why({ s }: { s: Schedule }) {
  const run = s.last_run;
  if (!isUnwell(s)) return null;
  return (
    <p class="cause">
      {plain(unwellText(s))}
      {run && s.consecutive_failures > 0 && !s.alarm && !isStalled(s) && `: ${runResultText(run)}`}
      {run?.last_line && s.consecutive_failures > 0 && <code>{plain(run.last_line)}</code>}
    </p>
  );
}

function Row({ s, reload }: { s: Schedule; reload: () => void }) {
  const bars = recentBars(s);
  const name = s.spec.name;
  return (
    <tr>
      <th scope="row" class="name">
        <a href={link('schedules', name)}>{name}</a>
        <span class="quiet words">{plain(s.in_words)}</span>
        <Why s={s} />
      </th>
      <td class="at-state">
        <State state={scheduleState(s)} />
      </td>
      <td class="at-bars">
        <Bars bars={bars} width={160} height={26} slots={20} label={summary(bars)} />
      </td>
      <td class="at-last two">
        <LastRun s={s} />
      </td>
      <td class="at-next" data-label="next run">
        <NextRun s={s} />
      </td>
      {maySubmit() && (
        <td class="at-acts">
          <div class="acts">
            <Act
              label="Run now"
              about={name}
              act={async () => {
                await runNow(name);
                reload();
              }}
            />
            {mayPause() && !s.finished && (
              <Act
                label={s.paused ? 'Resume' : 'Pause'}
                about={name}
                act={() => (s.paused ? resume(name, reload) : pause(name, reload))}
              />
            )}
          </div>
        </td>
      )}
    </tr>
  );
}

function Table(props: { title: string; schedules: Schedule[]; reload: () => void }) {
  return (
    <table class="list schedules">
      <caption><h2>{props.title}</h2></caption>
      <thead>
        <tr>
          <th scope="col">Schedule</th>
          <th scope="col" class="at-state">State</th>
          <th scope="col" class="at-bars">Last 20 runs</th>
          <th scope="col" class="at-last">Last run</th>
          <th scope="col" class="at-next">Next run</th>
          {maySubmit() && (
            <th scope="col" class="at-acts">
              <span class="unseen">Actions</span>
            </th>
          )}
        </tr>
      </thead>
      <tbody>
        {props.schedules.map((s) => (
          <Row key={s.spec.name} s={s} reload={props.reload} />
        ))}
      </tbody>
    </table>
  );
}

const states: [string, string][] = [
  ['unwell', 'Needs attention'],
  ['broken', 'Failing'],
  ['paused', 'Paused'],
  ['alarm', 'Alarm'],
];

export function Schedules() {
  const { text, state, key, isSet } = currentFilter();
  const pages = usePages(key);
  const loaded = useLoad(
    `${key}\n${pages.token}`,
    async () => {
      const request = filterOf(text, state);
      const [unwell, page] = await Promise.all([
        pages.index === 0 && state === '' ? fill({ ...request, only_unwell: true }, UNWELL_ROWS, '') : undefined,
        fill(request, ROWS, pages.token),
      ]);
      return { first: unwell?.schedules ?? [], hasMoreUnwell: Boolean(unwell?.next), page };
    },
    REFRESH_MS,
  );

  return (
    <>
      <Heading title="Schedules">
        <FilterForm label="Name or label" placeholder="Name or label (key=value)" states={states} />
      </Heading>
      <Shown of={loaded}>
        {({ first, hasMoreUnwell, page }) => {
          const others = state === '' ? page.schedules.filter((s) => !isUnwell(s)) : page.schedules;
          return (
            <>
              {first.length > 0 && <Table title="Needs attention" schedules={first} reload={loaded.reload} />}
              {hasMoreUnwell && (
                <p>
                  <a href="#/?state=unwell">Show all schedules that need attention</a>
                </p>
              )}
              {others.length > 0 && (
                <Table title={first.length > 0 ? 'Other schedules' : 'All schedules'} schedules={others} reload={loaded.reload} />
              )}
              {first.length + others.length === 0 && pages.index === 0 && !page.next && (
                <Empty title={isSet ? 'No schedules match the filter' : 'No schedules yet'}>
                  {isSet ? (
                    <a href="#/">Show all</a>
                  ) : (
                    <>
                      To create a schedule, run: <Command text="chronos schedule create hello --cron '@every 1m' -- echo hello" />
                    </>
                  )}
                </Empty>
              )}
              <div class="below">
                {first.length + others.length > 0 && <Legend />}
                <Pager pages={pages} next={page.next} toTop />
              </div>
            </>
          );
        }}
      </Shown>
    </>
  );
}
