/* The recent runs of a workflow as a table, with a row for each step and a column for each run. */
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { call } from '../api/api';
import { scan } from '../ui/list';
import { useLoad } from '../api/load';
import { link, stepLink } from '../ui/route';
import { stepState } from './step_state';
import type { Run, Schedule } from '../api/types';
import { Shape, Shown, State, Time } from '../ui/ui';
import { countsText, elapsedText, jobState, resultText, timeText } from '../ui/words';

const RUNS = 20;
const REFRESH_MS = 5000;

/* The cells are not tab stops, because there can be thousands. The keyboard reaches the steps through the page of their run. */
function Cell({ run, name }: { run: Run; name: string }) {
  const step = run.steps.find((s) => s.name === name);
  if (!step) return <td />;
  const [word, tone] = stepState(step, run);
  const counts = countsText(step.batch);
  const facts = [
    word,
    counts || (step.state === 'JOB_STATE_FAILED' && resultText(step)),
    step.started_at_ms > 0 && elapsedText(step.duration_ms),
  ];
  const label = `${name} in run ${run.id}: ${facts.filter(Boolean).join(', ')}`;
  return (
    <td>
      <a
        class={`cell ${tone} ${step.reused ? 'reused' : ''} ${counts && 'counts'}`}
        href={stepLink(run.id, name)}
        tabIndex={-1}
        title={label}
        aria-label={label}
      >
        <Shape tone={tone} />
        {counts.split(',', 1)}
      </a>
    </td>
  );
}

function Column({ run, longestMs }: { run: Run; longestMs: number }) {
  const [word, tone] = jobState(run.state);
  const label = `Run ${run.id} of ${timeText(run.tick_ms)}: ${word}, ${elapsedText(run.duration_ms)}`;
  return (
    <th scope="col">
      <a class={`column ${tone}`} href={link('runs', run.id)} title={label}>
        <span style={{ height: `${String((100 * run.duration_ms) / longestMs)}%` }} />
        <span class="unseen">{label}</span>
      </a>
    </th>
  );
}

/* @runs are ordered from the oldest to the newest. Steps that have been removed from the definition come last. */
function Grid({ s, runs }: { s: Schedule; runs: Run[] }) {
  const view = useRef<HTMLDivElement>(null);
  const names = new Set([...s.spec.steps, ...runs.flatMap((run) => run.steps)].map((step) => step.name));
  const longestMs = Math.max(1, ...runs.map((run) => run.duration_ms));
  useLayoutEffect(() => {
    view.current?.scrollTo(view.current.scrollWidth, 0);
  }, []);
  return (
    <section class="history" aria-labelledby="history-title">
      <div class="bar">
        <h2 id="history-title">Recent runs</h2>
        <span class="quiet">
          oldest <Time ms={runs[0]?.created_at_ms ?? 0} />, longest {elapsedText(longestMs)}
        </span>
      </div>
      <div class="grid" ref={view}>
        <table aria-labelledby="history-title">
          <thead>
            <tr>
              <th scope="col" class="quiet">
                Duration
              </th>
              {runs.map((run) => (
                <Column key={run.id} run={run} longestMs={longestMs} />
              ))}
            </tr>
          </thead>
          <tbody>
            {[...names].map((name) => (
              <tr key={name}>
                <th scope="row" title={name}>
                  {name}
                </th>
                {runs.map((run) => (
                  <Cell key={run.id} run={run} name={name} />
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <p class="legend">
        <span>The newest run is on the right.</span>
        {(['JOB_STATE_COMPLETED', 'JOB_STATE_FAILED', 'JOB_STATE_RUNNING', 'JOB_STATE_CANCELLED'] as const).map((state) => (
          <State key={state} state={jobState(state)} />
        ))}
        <State state={['Skipped or waiting', 'quiet']} />
        <span>
          <span class="cell reused">
            <Shape tone="ok" />
          </span>
          Reused
        </span>
      </p>
    </section>
  );
}

export function RunGrid({ s }: { s: Schedule }) {
  const schedule = s.spec.name;
  const read = async (page_token: string, page_size: number) => {
    const page = await call('ListRuns', { schedule, page_size, page_token });
    return { items: page.runs, next: page.next_page_token };
  };
  const loaded = useLoad(schedule, async () => (await scan(read, RUNS)).items.reverse(), REFRESH_MS);
  useEffect(loaded.reload, [s.last_tick?.ordinal]);
  return <Shown of={loaded}>{(runs) => runs.length > 0 && <Grid s={s} runs={runs} />}</Shown>;
}
