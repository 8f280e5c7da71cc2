/* The part of the schedule form that chooses between one job and steps, and edits the steps. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { addStep, idsIn, nameOf, partOf, removeStep, sourceOf, stepIds, toSingleJob, toWorkflow } from './definition';
import { idOf, ofStep, ofStepJob, type Texts } from '../forms/fields';
import { type FormState, Inputs, newJob, Problem, Sections } from '../forms/form';
import { StepGraph } from '../workflows/step_graph';
import { ask, State, tell } from '../ui/ui';
import { countText, plain, ruleText, upstreamOf } from '../ui/words';

interface Props {
  texts: Texts;
  errors: Texts;
  rejected: Texts; // the errors of the last attempt to save
  edit: (change: (old: Texts) => Texts) => void;
}

function After({ texts, id, form }: { texts: Texts; id: string; form: FormState }) {
  const chosen = idsIn(form.texts['after']);
  const choices = [...new Set([...stepIds(texts).filter((other) => other !== id), ...chosen])];
  const error = form.errors['after'];
  const toggle = (other: string): void => {
    form.set('after', (chosen.includes(other) ? chosen.filter((x) => x !== other) : [...chosen, other]).join(' '));
  };
  return (
    <fieldset class="field choices" aria-describedby="after-notes">
      <legend>After steps</legend>
      <div>
        {choices.map((other) => (
          <label key={other} class="check">
            <input
              type="checkbox"
              checked={chosen.includes(other)}
              aria-invalid={error !== undefined && chosen.includes(other)}
              onChange={() => {
                toggle(other);
              }}
            />
            {plain(nameOf(texts, other) || '(no name)')}
          </label>
        ))}
      </div>
      <div id="after-notes" class="help">
        {error && <p class="wrong">{plain(error)}</p>}
        <p>
          {choices.length > 0
            ? 'The step starts when these steps have finished, and receives their results.'
            : 'There are no other steps yet.'}
        </p>
      </div>
    </fieldset>
  );
}

function ForEach({ texts, id, form }: { texts: Texts; id: string; form: FormState }) {
  const chosen = form.texts['for_each'] ?? '';
  const error = form.errors['for_each'];
  return (
    <div class="field">
      <label for="for-each">For each item of</label>
      <select
        id="for-each"
        value={chosen}
        aria-describedby="for-each-notes"
        aria-invalid={error !== undefined}
        onChange={(event) => {
          form.set('for_each', event.currentTarget.value);
        }}
      >
        {[...new Set(['', ...stepIds(texts).filter((other) => other !== id), chosen])].map((other) => (
          <option key={other} value={other}>
            {other ? plain(nameOf(texts, other) || '(no name)') : '(run once)'}
          </option>
        ))}
      </select>
      <div id="for-each-notes" class="help">
        {error && <p class="wrong">{plain(error)}</p>}
        <p>The job runs once for each item of that step's result, which must be a JSON array.</p>
      </div>
    </div>
  );
}

export function StepEditor({ texts, errors, rejected, edit }: Props) {
  const ids = stepIds(texts);
  const [position, setPosition] = useState(0);
  const id = ids[Math.min(position, ids.length - 1)];
  const faulty = (found: Texts): string[] => Object.keys(found).map((key) => key.slice(0, Math.max(0, key.indexOf('/'))));
  // Only the selected step has inputs, so a rejected save selects a step with an error.
  useLayoutEffect(() => {
    const first = ids.findIndex((x) => faulty(rejected).includes(x));
    if (first >= 0 && !faulty(rejected).includes(id ?? '')) setPosition(first);
  }, [rejected]);

  const makeSingle = async (kept: string): Promise<void> => {
    if (texts[`${kept}/job.payload`] === 'approval') {
      tell('An approval is possible only in a workflow. Select the step whose job you want to keep.', { isError: true });
      return;
    }
    const text = `The schedule keeps the job of step ${nameOf(texts, kept)}, and loses ${countText(ids.length - 1, 'other step')}.`;
    if (ids.length === 1 || (await ask({ title: 'Switch to one job?', text, label: 'Remove steps', isDanger: true })))
      edit((old) => toSingleJob(old, kept));
  };
  const mode = (
    <div class="tabs" role="group" aria-label="Each run consists of">
      <button
        type="button"
        aria-pressed={!id}
        onClick={() => {
          if (id) void makeSingle(id);
        }}
      >
        One job
      </button>
      <button
        type="button"
        aria-pressed={Boolean(id)}
        onClick={() => {
          if (!id) edit(toWorkflow);
        }}
      >
        Steps
      </button>
    </div>
  );
  if (!id) return mode;

  const form: FormState = {
    texts: partOf(texts, id),
    errors: partOf(errors, id),
    set: (key, text) => {
      edit((old) => ({ ...old, [`${id}/${key}`]: text }));
    },
  };
  const nodes = ids.map((x) => {
    const payload = texts[`${x}/job.payload`] ?? '';
    const hasError = faulty(errors).includes(x);
    return {
      id: x,
      name: nameOf(texts, x) || '(no name)',
      after: upstreamOf(idsIn(texts[`${x}/after`]), texts[`${x}/for_each`]),
      source: sourceOf(texts, x),
      rule: ruleText(texts[`${x}/when`] ?? ''),
      style: hasError ? 'bad' : '',
      detail: hasError ? (
        <State state={['Has an error', 'bad']} />
      ) : (
        plain((texts[`${x}/job.${payload}`] ?? texts[`${x}/job.image`] ?? payload).slice(0, 80))
      ),
    };
  });
  const add = (): void => {
    edit((old) => addStep(old, newJob(), id));
    setPosition(ids.length);
  };
  return (
    <>
      {mode}
      <StepGraph
        nodes={nodes}
        selected={id}
        select={(x) => {
          setPosition(ids.indexOf(x));
        }}
      />
      <section class="definition" aria-label="Selected step">
        <div class="bar">
          <h2>Step {plain(nameOf(texts, id))}</h2>
          <div class="acts">
            <button type="button" onClick={add}>
              Add step
            </button>
            <button
              type="button"
              class="danger"
              disabled={ids.length === 1}
              onClick={() => {
                edit((old) => removeStep(old, id));
              }}
            >
              Remove step
            </button>
          </div>
        </div>
        <Problem text={form.errors['']} />
        <Inputs fields={ofStep.filter((f) => !ofStepJob.includes(f))} form={form} />
        <After texts={texts} id={id} form={form} />
        <div class="fields">
          <ForEach texts={texts} id={id} form={form} />
        </div>
        {/* A step cannot run on each worker. The field remains while it has a value, so that the node's error can appear at it. */}
        <Sections fields={ofStepJob.filter((f) => f.key !== 'run_on' || form.texts[idOf(f)])} form={form} />
      </section>
    </>
  );
}
