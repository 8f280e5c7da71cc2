/* The first page. It shows the node's verdict on the user's scope with its causes, and the recent and upcoming work. */
import type { ComponentChildren } from 'preact';
import { type Area, areasOf, toneOf, type Work } from './areas';
import { call, may } from '../api/api';
import { useLoad } from '../api/load';
import type { ApprovalStatus, ClusterStatus, Schedule, Verdict } from '../api/types';
import { alarmItems, alarmsOf, inOrder, type ProblemItem } from '../diagnosis/alarms';
import { countOf, loadQueues, unfinished } from '../jobs/counts';
import { loadGroups, membersLink, RETRYING, runRetries } from '../jobs/failures';
import { Charts, numberText } from '../queues/charts';
import { listProblems, type ScheduleProblem } from '../schedules/problems';
import { listSome, useScheduleCount, Why } from '../schedules/schedules';
import { type Found, scan } from '../ui/list';
import { link, stepLink } from '../ui/route';
import { loadSummary } from '../ui/status';
import { Act, Command, CRON_ENABLE, Heading, Shape, Shown, State, Time, Trouble, useStale } from '../ui/ui';
import { bySeverity, countText, now, plain, scheduleState, shorten, type Tone } from '../ui/words';
import { listApprovals } from '../workflows/approvals';

const REFRESH_MS = 5000;
const ROWS = 5;

async function loadUpcoming(): Promise<Schedule[]> {
  const { items } = await scan(async (page_token) => {
    const page = await call('ListSchedules', { soonest_first: true, with_recent: true, page_size: ROWS, page_token });
    return { items: page.schedules, next: page.next_page_token };
  }, Infinity);
  return items.sort((a, b) => a.next_run_ms - b.next_run_ms).slice(0, ROWS);
}

async function loadWork(): Promise<Work> {
  const [unwell, paused, upcoming, queues, failed, retrying, approvals] = await Promise.all([
    listProblems(),
    listSome({ only_paused: true }, ROWS),
    loadUpcoming(),
    loadQueues(),
    loadGroups({}),
    loadGroups({ state: RETRYING }),
    listApprovals(ROWS),
  ]);
  return { unwell, paused, upcoming, queues, failed, retrying, approvals };
}

/* Describes the node's verdict, which `chronos check` also reports. The notes affect only the wording. */
function verdictOf(areas: Area[], verdict: Verdict): [string, Tone] {
  const tone = toneOf(verdict.severity);
  const problems = areas.flatMap((area) => area.problems); // These precede their alarm if the verdict is OK.
  const notes = [...problems, ...areas.flatMap((area) => area.notes)];
  return [
    tone !== 'ok' ? 'Needs attention' : notes.length > 0 ? `No alarms, but ${notes.join(', ')}` : 'Nothing needs attention',
    tone === 'ok' && problems.length > 0 ? 'warn' : tone,
  ];
}

const asUnknown = (area: Area): Area => ({ ...area, tone: 'quiet', problems: [], affected: [], notes: [], summary: '' });

const Areas = ({ areas }: { areas: Area[] }) => (
  <nav class="areas" aria-label="Health">
    {(useStale() ? areas.map(asUnknown) : areas).map(({ title, href, tone, problems, affected, notes, summary }) => (
      <a key={title} href={href} class={tone}>
        <span>{title}</span>{' '}
        <strong class={`state ${tone}`}>
          <Shape tone={tone} />
          {problems[0] ?? (tone !== 'ok' ? 'Unknown' : notes.length > 0 ? 'No alarms' : 'OK')}
        </strong>{' '}
        <span class="quiet">{[...affected, ...problems.slice(1), ...notes].join(', ') || summary}</span>
      </a>
    ))}
  </nav>
);

function Panel(props: { title: string; href: string; more: string; empty: string; rows: ComponentChildren[] }) {
  return (
    <section class="panel" aria-label={props.title}>
      <div class="bar">
        <h2>{props.title}</h2>
        <a href={props.href}>{props.more}</a>
      </div>
      {props.rows.length > 0 ? <ul>{props.rows}</ul> : <p class="quiet">{props.empty}</p>}
    </section>
  );
}

/* Lists the largest groups of open failures and of retrying jobs together. */
function Causes({ work: { failed, retrying }, reload }: { work: Work; reload: () => void }) {
  const groups = [
    ...failed.groups.map((group) => ({ group, state: '' })),
    ...retrying.groups.map((group) => ({ group, state: RETRYING })),
  ];
  const rows = groups
    .sort((a, b) => b.group.count - a.group.count)
    .slice(0, ROWS)
    .map(({ group, state }) => (
      <li key={state + group.cause}>
        <div>
          <a href={membersLink(group, { state })}>
            <code>{plain(shorten(group.error || group.cause, 160))}</code>
          </a>
          <span class="quiet words">
            {plain(group.schedule || group.task || `queue ${group.queue}`)}
            {group.mixed && ' and others'}, last <Time ms={group.last_failed_at_ms} />
          </span>
        </div>
        {state && may('RunJobsNow') && (
          <Act label="Run now" about={plain(group.error)} act={() => runRetries(group, {}).then(reload)} />
        )}
        <span class={`state ${state ? 'warn' : 'bad'}`}>
          {numberText(group.count)} {state ? 'retrying' : 'failed'}
        </span>
      </li>
    ));
  return (
    <Panel
      title="Largest causes of failure"
      href={failed.total === 0 && retrying.total > 0 ? '#/retries' : '#/failures'}
      more="All causes"
      empty={`No ${failed.isComplete && retrying.isComplete ? '' : 'recent '}job has an open failure or is retrying.`}
      rows={rows}
    />
  );
}

const upcomingRow = ({ spec, in_words, next_run_ms }: Schedule) => (
  <li key={spec.name}>
    <div>
      <a href={link('schedules', spec.name)}>{spec.name}</a>
      <span class="quiet words">{plain(shorten(spec.description || in_words, 100))}</span>
    </div>
    {next_run_ms <= now.value ? 'now' : <Time ms={next_run_ms} />}
  </li>
);

const approvalRow = ({ job_id, run_id, schedule, step, prompt, expires_at_ms, warnings }: ApprovalStatus) => (
  <li key={job_id}>
    <div>
      <a href={stepLink(run_id, step)}>
        {schedule} / {step}
      </a>
      <span class="quiet words">
        Run {run_id}
        {prompt && `: ${plain(shorten(prompt, 160))}`}
      </span>
    </div>
    {warnings.length > 0 && <State state={[countText(warnings.length, 'warning'), 'warn']} />}
    <span>
      expires <Time ms={expires_at_ms} />
    </span>
  </li>
);

/* Lists the first alarms and problems of schedules, the most severe first, with links to the rest. */
function Problems({ s, found, reload }: { s: ClusterStatus; found: Found<ScheduleProblem> | undefined; reload: () => void }) {
  const unwell = found?.items ?? [];
  const alarms = alarmsOf(s).length;
  if (alarms + unwell.length === 0 && !s.verdict?.causes.length) return null;
  const schedules = bySeverity(unwell.map((x) => [scheduleState(x.first)[1], x] as const))
    .slice(0, ROWS)
    .map(([tone, { first: x, count }]): ProblemItem => [
      tone,
      <li key={`schedule ${x.spec.name}`} class={`why ${tone}`}>
        <p class="bar">
          <strong>
            Schedule <a href={link('schedules', x.spec.name)}>{x.spec.name}</a>
            {count > 1 && (
              <>
                {' and '}
                <a href={`#/schedules?state=unwell&cause=${x.health?.cause ?? ''}`}>
                  {(count - 1).toLocaleString('en')}
                  {found?.next && '+'} more with the same cause
                </a>
              </>
            )}
          </strong>
          <State state={scheduleState(x)} />
        </p>
        <Why s={x} />
      </li>,
    ]);
  return (
    <ul class="alarms" aria-label="Problems">
      {inOrder([...alarmItems(s, reload, ROWS), ...schedules])}
      {alarms > ROWS && (
        <li>
          <a href="#/cluster">Show all {alarms} alarms</a>
        </li>
      )}
      {(unwell.length > ROWS || found?.next) && (
        <li>
          <a href="#/schedules?state=unwell">Show all schedules that need attention</a>
        </li>
      )}
    </ul>
  );
}

const FirstSteps = () => (
  <section aria-labelledby="first-steps">
    <h2 id="first-steps">First steps</h2>
    <div class="panels">
      <div class="panel">
        <h3>Run a command</h3>
        <p>
          {may('SubmitJob') ? (
            <>
              <a href="#/submit">Submit a job</a> or <a href="#/new">create a schedule</a> here, or use the command line.
            </>
          ) : (
            'Submit a job or create a schedule on the command line.'
          )}
        </p>
        <Command text="chronos job submit --follow -- echo hello" />
        <Command text="chronos schedule create hello --cron @hourly -- date" />
      </div>
      <div class="panel">
        <h3>Take over crontabs</h3>
        <p>Run this as root on a host with cron. It shows its plan and asks first. The crontab files stay as they are.</p>
        <Command text={CRON_ENABLE} />
      </div>
      <div class="panel">
        <h3>Run tasks</h3>
        <p>
          Declare functions as tasks with the Python or TypeScript SDK. This starts a worker for the Python app in{' '}
          <code>tasks.py</code>.
        </p>
        <Command text="chronos-tasks tasks:app" />
      </div>
    </div>
  </section>
);

const Activity = ({ work, reload }: { work: Work; reload: () => void }) => (
  <>
    <div class="panels">
      <Causes work={work} reload={reload} />
      <Panel
        title="Next runs"
        href="#/timeline"
        more="Show timeline"
        empty="No run is scheduled."
        rows={work.upcoming.map(upcomingRow)}
      />
    </div>
    {work.queues.length > 0 && (
      <section aria-labelledby="activity">
        <h2 id="activity">Jobs now and in the last hour</h2>
        <nav class="tiles" aria-label="Unfinished jobs">
          {unfinished.map(([label, state, count]) => (
            <a key={state} href={`#/jobs?state=${state}`}>
              <strong>{numberText(countOf(work.queues, count))}</strong> {label.toLowerCase()}
            </a>
          ))}
        </nav>
        <Charts activities={work.queues.flatMap((q) => q.activity ?? [])} />
      </section>
    )}
  </>
);

export function Overview() {
  const cluster = useLoad('', loadSummary, REFRESH_MS);
  // The status is loaded separately, because it is also available without a quorum.
  const loaded = useLoad('', loadWork, REFRESH_MS);
  const [schedules, more] = useScheduleCount();
  const isStale = useStale();
  const work = loaded.error ? undefined : loaded.data;
  const count = schedules === undefined ? '' : countText(schedules, 'schedule').replace(' ', `${more} `);
  const areas = cluster.data && areasOf(cluster.data, work, count);
  const [verdict, tone] =
    cluster.data?.verdict && areas && !cluster.error && !isStale ? verdictOf(areas, cluster.data.verdict) : [];
  const reload = (): void => {
    cluster.reload();
    loaded.reload();
  };
  return (
    <div class="overview">
      <Heading title="Overview">
        <p role="status" class={`verdict state ${tone ?? ''}`}>
          {tone && <Shape tone={tone} />}
          {verdict}
        </p>
      </Heading>
      <Shown of={cluster}>
        {(s) => (
          <>
            <Areas areas={areas ?? []} />
            <Problems s={s} found={work?.unwell} reload={reload} />
            {work && work.approvals.items.length > 0 && (
              <Panel
                title="Awaiting approval"
                href="#/approvals"
                more={work.approvals.next ? 'Show more' : 'All approvals'}
                empty=""
                rows={work.approvals.items.map(approvalRow)}
              />
            )}
            {loaded.error && <Trouble error={loaded.error} retry={loaded.reload} />}
            {work &&
              schedules !== undefined &&
              (schedules + work.queues.length + work.failed.total === 0 ? (
                <FirstSteps />
              ) : (
                <Activity work={work} reload={reload} />
              ))}
          </>
        )}
      </Shown>
    </div>
  );
}
