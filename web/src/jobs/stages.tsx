/* The stages of a task: the one that is running, and those that have finished. */
import { useState } from 'preact/hooks';
import { jsonText } from '../api/json';
import type { Job, Stage } from '../api/types';
import { elapsedText, plain } from '../ui/words';

const RESULT_CHARACTERS = 300;
const LATEST = 5; // Only this many stages are shown at first, so that the output stays near the top of the page.

const shortened = (text: string): string => (text.length > RESULT_CHARACTERS ? `${text.slice(0, RESULT_CHARACTERS)}...` : text);

/* Shows the running stage, unless the worker's report is out of date. `chronos job get` has the same rule. */
export function RunningStage({ job }: { job: Job }) {
  const stage = job.running_stage;
  if (!stage || job.unreachable_since_ms > 0 || job.checkpoint?.stages.some(({ name }) => name === stage.name)) return null;
  return (
    <span>
      Stage <code>{plain(stage.name)}</code> (for {elapsedText(stage.elapsed_ms)})
      {stage.others > 0 && `, and ${String(stage.others)} more`}
    </span>
  );
}

export function FinishedStages({ stages }: { stages: Stage[] }) {
  const [showsAll, setShowsAll] = useState(false);
  if (stages.length === 0) return null;
  const hasDurations = stages.some((stage) => stage.duration_ms); // A worker need not record them.
  return (
    <section class="stages">
      <h2>Finished stages</h2>
      {stages.length > LATEST && (
        <button
          type="button"
          class="plain"
          aria-expanded={showsAll}
          onClick={() => {
            setShowsAll(!showsAll);
          }}
        >
          {showsAll ? `Show the last ${String(LATEST)}` : `Show all ${stages.length.toLocaleString('en')}`}
        </button>
      )}
      <div tabIndex={0} role="region" aria-label="Finished stages">
        <table class="list small">
          <thead>
            <tr>
              <th scope="col">Stage</th>
              {hasDurations && (
                <th scope="col" class="number">
                  Duration
                </th>
              )}
              <th scope="col">Result</th>
            </tr>
          </thead>
          <tbody>
            {stages.slice(showsAll ? 0 : -LATEST).map(({ name, result, duration_ms: took = 0 }, i) => (
              <tr key={i}>
                <th scope="row">{plain(name)}</th>
                {hasDurations && <td class="number">{elapsedText(took || -1)}</td>}
                <td>{jsonText(result) && <code>{plain(shortened(jsonText(result)))}</code>}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}
