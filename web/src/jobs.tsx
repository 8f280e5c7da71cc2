/* Jobs, newest first, by state and by what stands in their command or name. */
import { call } from './api';
import { titleOf } from './job';
import { currentFilter, FilterForm, Pager, usePages } from './list';
import { useLoad } from './load';
import { link } from './route';
import type { Job, JobState } from './types';
import { Command, Empty, Heading, Shown, State, Time } from './ui';
import { commandText, elapsedText, jobState, liveState, now, plain, resultText } from './words';

const ROWS = 50;
const REFRESH_MS = 5000;
const states: JobState[] = [
  'JOB_STATE_PENDING',
  'JOB_STATE_RUNNING',
  'JOB_STATE_COMPLETED',
  'JOB_STATE_FAILED',
  'JOB_STATE_CANCELLED',
];

function Row({ job }: { job: Job }) {
  const title = titleOf(job);
  const command = commandText(job.spec);
  const took = job.started_at_ms > 0 ? (job.finished_at_ms || now.value) - job.started_at_ms : -1;
  return (
    <tr>
      <th scope="row" class="name">
        <a href={link('jobs', job.id)}>{plain(title)}</a>
        <span class="quiet words">
          {job.id}
          {command !== title && <code>{plain(command.slice(0, 120))}</code>}
        </span>
      </th>
      <td class="two">
        <State state={liveState(job)} />
        {job.state === 'JOB_STATE_FAILED' && <span class="quiet">{resultText(job)}</span>}
      </td>
      <td class="at-worker">{plain(job.worker_id)}</td>
      <td class="at-created">
        <Time ms={job.created_at_ms} />
      </td>
      <td class="number">{took >= 0 && elapsedText(took)}</td>
    </tr>
  );
}

export function Jobs() {
  const { text, state, key, isSet } = currentFilter();
  const pages = usePages(key);
  const loaded = useLoad(
    `${key}\n${pages.token}`,
    () =>
      call('ListJobs', {
        page_size: ROWS,
        page_token: pages.token,
        command_contains: text,
        states: states.filter((s) => s === state),
      }),
    REFRESH_MS,
  );
  return (
    <>
      <Heading title="Jobs">
        <FilterForm
          label="Command or name"
          placeholder="Search by command or name"
          states={states.map((s) => [s, jobState(s)[0]])}
        />
      </Heading>
      <Shown of={loaded}>
        {({ jobs, next_page_token }) => (
          <>
            {jobs.length > 0 ? (
              <table class="list jobs">
                <caption class="unseen">Jobs, newest first</caption>
                <thead>
                  <tr>
                    <th scope="col">Job</th>
                    <th scope="col">State</th>
                    <th scope="col">Worker</th>
                    <th scope="col">Created</th>
                    <th scope="col" class="number">
                      Duration
                    </th>
                  </tr>
                </thead>
                <tbody>
                  {jobs.map((job) => (
                    <Row key={job.id} job={job} />
                  ))}
                </tbody>
              </table>
            ) : (
              <Empty title={!isSet ? 'No jobs yet' : 'No jobs on this page match the filter'}>
                {!isSet ? (
                  <>
                    To submit a job, run: <Command text="chronos job submit --follow -- echo hello" />
                  </>
                ) : (
                  <a href="#/jobs">Show all</a>
                )}
              </Empty>
            )}
            <div class="below">
              <Pager pages={pages} next={next_page_token} toTop />
            </div>
          </>
        )}
      </Shown>
    </>
  );
}
