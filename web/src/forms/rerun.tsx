/* The dialog that reruns a run of a workflow. */
import { useState } from 'preact/hooks';
import { call } from '../api/api';
import { Checkbox, FormDialog } from './form';
import { link, stepLink } from '../ui/route';
import type { Run } from '../api/types';
import { tell } from '../ui/ui';
import { hasEnded } from '../ui/words';

/* Returns a run if it can be rerun. Otherwise notifies the user, with a link that selects @step. */
export async function runToRerun(id: string, step = ''): Promise<Run | undefined> {
  const { run } = await call('GetRun', { id });
  if (run.rerun_as)
    tell(`Run ${run.id} has already been rerun as ${run.rerun_as}.`, {
      link: { href: stepLink(run.rerun_as, step), text: 'View rerun' },
    });
  else if (!hasEnded(run.state))
    tell(`Run ${run.id} has not finished. Wait for it or cancel it first.`, {
      link: { href: stepLink(run.id, step), text: 'View run' },
    });
  else return run;
  return undefined;
}

/* @step is the selected step, from which the user can choose to rerun. */
export function RerunDialog({ run, step, onClose }: { run: Run; step: string; onClose: () => void }) {
  const hasCompleted = run.state === 'JOB_STATE_COMPLETED';
  const [current_definition, setCurrent] = useState(false);
  const [isFromStep, setFromStep] = useState(hasCompleted);
  const [ignore_overlap, setIgnoreOverlap] = useState(false);
  const submit = async (): Promise<void> => {
    const response = await call('RerunWorkflow', {
      id: run.id,
      current_definition,
      from: isFromStep ? [step] : [],
      ignore_overlap,
    });
    location.hash = link('runs', response.run.id);
    const text = response.existing
      ? `Run ${run.id} had already been rerun as ${response.run.id}.`
      : `Created run ${response.run.id}.`;
    tell(text, { warnings: response.warnings });
  };
  const choice = (value: boolean, label: string) => (
    <label class="check">
      <input
        type="radio"
        name="definition"
        checked={current_definition === value}
        onChange={() => {
          setCurrent(value);
        }}
      />
      {label}
    </label>
  );
  return (
    <FormDialog title={`Rerun ${run.schedule}?`} label="Rerun" submit={submit} onClose={onClose}>
      <p>
        {hasCompleted
          ? 'No step has failed, so only the selected step and new steps run,'
          : 'The failed and cancelled steps run again,'}{' '}
        followed by all steps downstream of them. The other completed steps keep their results, and the parameters stay the same.
        {run.steps.some((s) => s.approval) && ' A step behind an approval needs a new decision.'}
        {run.steps.some((s) => s.for_each) &&
          ' A step for each item keeps its completed items, unless you rerun from it or from an upstream step.'}
      </p>
      <fieldset class="field">
        <legend class="unseen">Definition</legend>
        {choice(false, 'Use the original definition')}
        {choice(true, 'Use the current definition')}
      </fieldset>
      <Checkbox label={`Rerun from step ${step}, even if it has completed`} value={isFromStep} set={setFromStep} />
      <Checkbox label="Run even if another run is still active" value={ignore_overlap} set={setIgnoreOverlap} />
    </FormDialog>
  );
}
