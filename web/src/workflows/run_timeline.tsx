/* The timeline of a run. It shows when each step waited, when its attempts ran, and how long an approval took. */
import { useRef } from 'preact/hooks';
import { attemptEndLabels } from '../../generated/labels';
import { call, mapLimited } from '../api/api';
import { useLoad } from '../api/load';
import type { Job, Run, RunStep } from '../api/types';
import { Shape, Time, Trouble } from '../ui/ui';
import { countText, elapsedText, hasEnded, labelOf, now, timeText } from '../ui/words';
import { stepState, upstreamSteps } from './step_state';
import { type Period, scaleOf } from './time_scale';

/* The keys are CSS classes. */
const kinds = {
  wait: 'Waiting to start or retry',
  asked: 'Waiting for approval',
  run: 'Running',
  ok: 'Completed',
  bad: 'Failed',
  off: 'Stopped or snoozed',
  lost: 'Attempts without a record',
  cut: 'Idle time, shortened',
};

interface Span extends Period {
  kind: keyof typeof kinds;
  label?: string;
}

type Attempts = Pick<Job, 'attempt' | 'started_at_ms' | 'earlier_attempts'>;

const isBusy = ({ kind }: Span): boolean => kind !== 'wait' && kind !== 'asked';

/* Returns true if a step may have had a delay after an attempt. A run reports only the start and the end of the whole step. */
const mayHaveRetried = ({ reused, attempt, state }: RunStep): boolean =>
  !reused && attempt > (state === 'JOB_STATE_RUNNING' || state === 'JOB_STATE_COMPLETED' ? 1 : 0);

/* Returns the attempts of such steps by job id. A job is read again only if its step has changed. */
function useAttempts(run: Run) {
  const attempts = useRef(new Map<string, Attempts & { key: string }>()).current;
  const steps = run.steps.filter(mayHaveRetried);
  const keyOf = (s: RunStep): string => `${s.job_id} ${String(s.attempt)} ${s.state}`;
  const read = async (s: RunStep): Promise<void> => {
    if (attempts.get(s.job_id)?.key === keyOf(s)) return;
    const { attempt, started_at_ms, earlier_attempts } = (await call('GetJob', { job_id: s.job_id })).job;
    attempts.set(s.job_id, { key: keyOf(s), attempt, started_at_ms, earlier_attempts });
  };
  return { ...useLoad(steps.map(keyOf).join(), () => mapLimited(steps, read), 0), attempts };
}

function attemptSpans(step: RunStep, job: Attempts | undefined, end: number): Span[] {
  const { state } = step;
  const kind = state === 'JOB_STATE_COMPLETED' ? 'ok' : state === 'JOB_STATE_FAILED' ? 'bad' : hasEnded(state) ? 'off' : 'run';
  if (!job) return [{ kind, from: step.started_at_ms, to: end }];
  const spans = job.earlier_attempts.map((x): Span => ({
    kind: x.end === 'ATTEMPT_END_SNOOZED' || x.end === 'ATTEMPT_END_RELEASED' ? 'off' : 'bad',
    label: `Attempt ${String(x.attempt)}, ${labelOf(attemptEndLabels, x.end, 'finished')}`,
    from: x.started_at_ms,
    to: x.finished_at_ms - x.report_delay_ms,
  }));
  if (job.earlier_attempts.at(-1)?.attempt !== job.attempt)
    spans.push({ kind, label: `Attempt ${String(job.attempt)}, ${kinds[kind].toLowerCase()}`, from: job.started_at_ms, to: end });
  // A job keeps only its latest attempts.
  if (spans.length < job.attempt) spans.unshift({ kind: 'lost', from: step.started_at_ms, to: spans[0]?.from ?? end });
  return spans;
}

/* Returns the consecutive periods of a step, from the end of its upstream steps until its own end or @nowMs. */
function spansOf(step: RunStep, run: Run, job: Attempts | undefined, nowMs: number): Span[] {
  if (step.reused || step.skipped !== 'STEP_SKIP_NONE') return [];
  const end = step.ended_at_ms || nowMs;
  if (step.approval) return step.approval.opened_at_ms > 0 ? [{ kind: 'asked', from: step.approval.opened_at_ms, to: end }] : [];
  let from = Math.max(run.created_at_ms, ...upstreamSteps(step, run).map((s) => s.ended_at_ms || Infinity));
  const spans: Span[] = [];
  for (const span of step.started_at_ms > 0 ? attemptSpans(step, job, end) : []) {
    if (span.from > from) spans.push({ kind: 'wait', from, to: span.from });
    spans.push(span);
    from = span.to;
  }
  return from < end ? [...spans, { kind: 'wait', from, to: end }] : spans;
}

/* Describes the periods of a step, as in "3 attempts, ran 1.2s, waited 20.0s". */
function summaryOf(step: RunStep, spans: Span[]): string {
  const total = (verb: string, test: (span: Span) => boolean, leastMs = 0): string | false => {
    const own = spans.filter(test);
    const ms = own.reduce((sum, s) => sum + s.to - s.from, 0);
    return own.length > 0 && ms >= leastMs && `${verb} ${elapsedText(ms)}`;
  };
  const facts = [
    step.attempt > 1 && !step.reused && countText(step.attempt, 'attempt'),
    total('ran', isBusy),
    total('waited', (s) => s.kind === 'wait', 1000),
    total(hasEnded(step.state) ? 'after' : 'for', (s) => s.kind === 'asked'),
  ];
  return facts.filter(Boolean).join(', ');
}

const percent = (share: number): string => `${(100 * share).toFixed(2)}%`;
const TICKS = [0, 0.25, 0.5, 0.75, 1];

/* The names are not tab stops, because the keyboard reaches each step in the graph. */
export function RunTimeline({ run, select }: { run: Run; select: (name: string) => void }) {
  const { attempts, error, reload } = useAttempts(run);
  // The browser's clock may differ from the cluster's, so it is used only until the run has started.
  const nowMs = run.ended_at_ms || (run.started_at_ms > 0 ? run.started_at_ms + run.duration_ms : now.value);
  const rows = run.steps.map((step) => ({ step, spans: spansOf(step, run, attempts.get(step.job_id), nowMs) }));
  const all = rows.flatMap((row) => row.spans);
  const from = Math.min(run.created_at_ms, ...all.map((s) => s.from));
  const scale = scaleOf({ from, to: Math.max(from + 1, nowMs, ...all.map((s) => s.to)) }, all.filter(isBusy));
  const cuts = scale.shortened.map((p): Span => ({ ...p, kind: 'cut' }));
  const draw = ({ kind, label = kinds[kind], from, to }: Span, i: number) => (
    <i
      key={i}
      class={kind}
      title={`${label}: ${elapsedText(to - from)} from ${timeText(from)}`}
      style={{ left: percent(scale.positionOf(from)), width: percent(scale.positionOf(to) - scale.positionOf(from)) }}
    />
  );
  return (
    <section class="history gantt" aria-labelledby="gantt-title">
      <div class="bar">
        <h2 id="gantt-title">Timeline</h2>
        <span class="quiet">
          from <Time ms={from} exact />
        </span>
      </div>
      {error && <Trouble error={error} retry={reload} />}
      <div class="elapsed" aria-hidden="true">
        <div>
          {TICKS.map((position) => (
            <span key={position} style={{ left: percent(position) }}>
              {position > 0 ? elapsedText(scale.timeAt(position) - from) : 0}
            </span>
          ))}
        </div>
      </div>
      <ol>
        {rows.map(({ step, spans }) => {
          const [word, tone] = stepState(step, run);
          const summary = summaryOf(step, spans);
          return (
            <li key={step.name}>
              <span class={`state ${tone}`}>
                <Shape tone={tone} />
                <button
                  type="button"
                  class="plain"
                  tabIndex={-1}
                  title={step.name}
                  onClick={() => {
                    select(step.name);
                  }}
                >
                  {step.name}
                </button>
              </span>
              <div class="track" aria-hidden="true">
                {[...cuts, ...spans].map(draw)}
              </div>
              <span class="quiet">{summary ? `${word}${step.approval ? '' : ':'} ${summary}` : word}</span>
            </li>
          );
        })}
      </ol>
      <p class="legend" aria-hidden="true">
        {Object.entries(kinds)
          .filter(([kind]) => [...all, ...cuts].some((s) => s.kind === kind))
          .map(([kind, label]) => (
            <span key={kind}>
              <i class={kind} />
              {label}
            </span>
          ))}
      </p>
    </section>
  );
}
