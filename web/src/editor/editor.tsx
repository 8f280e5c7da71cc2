/* The pages that create, edit and copy a schedule, and that submit a job. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { askToRun } from '../ui/acts';
import { ApiError, call, caller, freshKey, may, messageOf } from '../api/api';
import { Changes } from './changes';
import { changesOf, errorsOfSpec, merged, missing, missingInSpec, pathOf, specFrom, stepIds, textsOfSpec } from './definition';
import { Restored, useDraft } from '../forms/draft';
import { errorsOf, messageFrom, ofJob, ofOwnJob, ofSchedule, ofWorkflow, type Texts, textsOf } from '../forms/fields';
import { Checkbox, focusError, FormDialog, newJob, Problem, Sections } from '../forms/form';
import { useLoad } from '../api/load';
import { link, param } from '../ui/route';
import { copyOf, Managed } from '../schedules/owner';
import { Instants } from '../schedules/schedule';
import { StepEditor } from './step_editor';
import type { JobSpec, PreviewScheduleResponse, Schedule, ScheduleSpec } from '../api/types';
import { Empty, Heading, Shown, tell } from '../ui/ui';
import { browserZone, plain, timeText } from '../ui/words';
import { fromYaml, toYaml } from './yaml';

const PREVIEW_DELAY_MS = 200;

const isEmpty = (texts: Texts): boolean => Object.keys(texts).length === 0;

function Denied() {
  return <Empty title="Permission denied">This action needs the submitter role.</Empty>;
}

/* ---- schedules ---------------------------------------------------------------------------------- */

interface Checked {
  errors: Texts;
  preview?: PreviewScheduleResponse;
}

/* Validates an unfinished definition on the node. The preview depends only on the timing fields, so it survives other errors. */
async function check(texts: Texts): Promise<Checked> {
  const { spec: whole, errors } = specFrom(texts);
  const timing: Partial<ScheduleSpec> = { ...whole, job: undefined, steps: undefined };
  if (!timing.cron && !timing.after) return { errors };
  const isComplete = isEmpty(missingInSpec(texts, ['name'])) && isEmpty(errors);
  let found = errors;
  for (const spec of isComplete ? [whole, timing] : [timing]) {
    try {
      return { errors: found, preview: await call('PreviewSchedule', { spec, count: 5 }) };
    } catch (e) {
      found = { ...errorsOfSpec(texts, e), ...found };
    }
  }
  return { errors: found };
}

function ScheduleForm({ initial, stored }: { initial: Texts; stored?: Schedule }) {
  const draft = useDraft<{ base: Schedule | undefined; texts: Texts; source: string | undefined; sourceError: string }>();
  const [base, setBase] = useState(draft.restored?.base ?? stored); // the version that a save replaces
  const [texts, setTexts] = useState(draft.restored?.texts ?? initial);
  const [source, setSource] = useState(draft.restored?.source); // the text of the YAML tab, while it is shown
  const [sourceError, setSourceError] = useState(draft.restored?.sourceError ?? '');
  const [checked, setChecked] = useState<Checked>();
  const [rejected, setRejected] = useState<Texts>({}); // errors of the last attempt to save
  const [isReviewing, setReviewing] = useState(false);
  const [conflict, setConflict] = useState<Texts>(); // the definition before a concurrent edit
  const [paused, setPaused] = useState(false);
  const key = useMemo(freshKey, [texts, paused]);
  const { spec, errors: syntaxErrors } = useMemo(() => specFrom(texts), [texts]);
  const before = useMemo(() => (base ? textsOfSpec(base.spec) : {}), [base]);
  const after = useMemo(() => textsOfSpec(spec, stepIds(texts)), [spec]);
  const errors = { ...checked?.errors, ...rejected };
  if (texts !== initial || sourceError) draft.keep({ base, texts, source, sourceError });

  useEffect(() => {
    let isStale = false;
    const timer = setTimeout(
      () =>
        void check(texts).then((c) => {
          if (!isStale) setChecked(c);
        }),
      PREVIEW_DELAY_MS,
    );
    return () => {
      isStale = true;
      clearTimeout(timer);
    };
  }, [texts]);

  const edit = (change: (old: Texts) => Texts): void => {
    setTexts(change);
    setRejected({});
  };
  const reject = (found: Texts): void => {
    setRejected(found);
    setReviewing(false);
    focusError();
  };
  const review = async (): Promise<void> => {
    if (sourceError) return;
    const result = await check(texts);
    setChecked(result);
    const found = { ...result.errors, ...missingInSpec(texts, texts['after']?.trim() ? ['name'] : ['name', 'cron']) };
    if (!isEmpty(found)) reject(found);
    else if (base && changesOf(before, after).length === 0) tell('Nothing has changed.');
    else setReviewing(true);
  };
  /* Applies the user's changes to the newest version, so that the other user's changes to other fields are kept. */
  const merge = async (name: string): Promise<void> => {
    const { schedule } = await call('GetSchedule', { name });
    const next = merged(before, after, textsOfSpec(schedule.spec));
    setConflict(before);
    setBase(schedule);
    setTexts(next);
    if (source !== undefined) setSource(toYaml(next));
  };
  const save = async (): Promise<void> => {
    const name = base?.spec.name ?? spec.name;
    let warnings: string[] = [];
    try {
      if (!base) ({ warnings } = await call('CreateSchedule', { spec, paused, idempotency_key: key }));
      else if (changesOf(before, after).some((c) => c.key !== 'name')) {
        const saved = await call('UpdateSchedule', { spec: { ...spec, name }, version: base.version });
        warnings = saved.warnings;
        setBase(saved.schedule);
        setTexts(textsOfSpec(spec)); // The ids of the steps must match those of the new base.
        setConflict(undefined);
      }
    } catch (e) {
      if (e instanceof ApiError && e.field === 'version') await merge(name);
      else reject(errorsOfSpec(texts, e));
      return;
    }
    try {
      if (name !== spec.name) await call('RenameSchedule', { name, new_name: spec.name });
    } catch (e) {
      reject({ name: `The schedule was not renamed, but any other changes were saved. ${messageOf(e)}` });
      return;
    }
    draft.drop();
    location.hash = link('schedules', spec.name);
    tell([`${spec.name} was ${base ? 'saved' : 'created'}.`, ...warnings].join(' '), { isError: warnings.length > 0 });
  };
  const showYaml = (): void => {
    if (source !== undefined) return;
    if (isEmpty(syntaxErrors)) setSource(toYaml(after));
    else reject(syntaxErrors);
  };
  const editYaml = (text: string): void => {
    setSource(text);
    try {
      const next = fromYaml(text);
      edit(() => next);
      setSourceError('');
    } catch (e) {
      setSourceError(messageOf(e));
    }
  };
  const inWords = checked?.preview ? `Runs ${checked.preview.description}` : '';
  const noPreview = isEmpty(errors) ? 'Enter a cron expression to see the next runs.' : 'Correct the errors to see the next runs.';
  const yamlErrors =
    sourceError ||
    Object.entries(errors)
      .map(([id, text]) => (id ? `${pathOf(texts, id)}: ${text}` : text))
      .join('\n');

  return (
    <>
      {draft.restored && <Restored />}
      {base && <Managed s={base} />}
      <form
        class="beside editor"
        onSubmit={(event) => {
          event.preventDefault();
          void review();
        }}
      >
        <div>
          <div class="tabs" role="group" aria-label="View">
            <button
              type="button"
              aria-pressed={source === undefined}
              onClick={() => {
                if (sourceError) focusError();
                else setSource(undefined);
              }}
            >
              Form
            </button>
            <button type="button" aria-pressed={source !== undefined} onClick={showYaml}>
              YAML
            </button>
          </div>
          {source === undefined ? (
            <Sections
              fields={texts['steps'] ? ofWorkflow : ofSchedule}
              form={{
                texts,
                errors,
                hints: { cron: inWords },
                set: (id, text) => {
                  edit((old) => ({ ...old, [id]: text }));
                },
              }}
            >
              <StepEditor texts={texts} errors={errors} rejected={rejected} edit={edit} />
            </Sections>
          ) : (
            <textarea
              class="source"
              aria-label="Definition in YAML"
              aria-invalid={yamlErrors !== ''}
              rows={Math.max(14, source.split('\n').length + 1)}
              spellcheck={false}
              value={source}
              onInput={(event) => {
                editYaml(event.currentTarget.value);
              }}
            />
          )}
          <Problem text={source === undefined ? errors[''] : yamlErrors} />
        </div>
        <aside aria-label="Preview">
          <p class="why" role="status">
            {checked ? plain(inWords) || noPreview : 'Checking...'}
          </p>
          {checked?.preview && checked.preview.instants.length > 0 && (
            <Instants title="Next runs" instants={checked.preview.instants} timeZone={after['time_zone'] ?? 'UTC'} />
          )}
          <div class="acts">
            <button type="submit" class="main">
              Review and save
            </button>
            <a class="button" href={base ? link('schedules', base.spec.name) : '#/'} onClick={draft.drop}>
              Discard
            </a>
          </div>
        </aside>
      </form>
      {isReviewing && (
        <FormDialog
          title={base ? `Save changes to ${base.spec.name}?` : `Create ${spec.name}?`}
          label={base ? 'Save' : 'Create'}
          submit={save}
          onClose={() => {
            setReviewing(false);
          }}
        >
          {conflict && base && (
            <div class="why warn" role="alert">
              <p>
                Nothing was saved, because {plain(base.updated_by || 'another user')} changed this schedule at{' '}
                {timeText(base.updated_at_ms)}:
              </p>
              <Changes before={conflict} after={before} />
              <p>If you save now, the following changes are applied to that version.</p>
            </div>
          )}
          <Changes before={before} after={after} />
          {base && <Managed s={base} />}
          {!base && <Checkbox label="Create the schedule paused" value={paused} set={setPaused} />}
        </FormDialog>
      )}
    </>
  );
}

/* Without a name, the form starts empty. */
export function EditSchedule({ name, isCopy }: { name: string; isCopy: boolean }) {
  const loaded = useLoad(name, async () => (name ? (await call('GetSchedule', { name })).schedule : null), 0);
  const initial = useMemo(() => {
    if (!loaded.data) return { ...newJob(), time_zone: browserZone };
    return textsOfSpec(isCopy ? copyOf(loaded.data) : loaded.data.spec);
  }, [loaded.data, caller.value]);
  return (
    <>
      <nav class="path" aria-label="Breadcrumb">
        <a href={name ? link('schedules', name) : '#/'}>{plain(name) || 'Schedules'}</a>
      </nav>
      <Heading title={name ? `${isCopy ? 'Copy' : 'Edit'} ${name}` : 'New schedule'} />
      <Shown of={loaded}>
        {(s) =>
          caller.value &&
          (may('CreateSchedule') ? <ScheduleForm initial={initial} stored={s && !isCopy ? s : undefined} /> : <Denied />)
        }
      </Shown>
    </>
  );
}

/* ---- jobs --------------------------------------------------------------------------------------- */

function JobForm({ initial }: { initial: Texts }) {
  const draft = useDraft<Texts>();
  const [texts, setTexts] = useState(draft.restored ?? initial);
  const [unedited] = useState(initial);
  if (texts !== unedited) draft.keep(texts);
  const [errors, setErrors] = useState<Texts>({});
  // If a response is lost and the user submits the same form again, no second job is created.
  const key = useMemo(freshKey, [texts]);
  const submit = async (): Promise<Texts> => {
    const parsed = messageFrom(ofJob, texts);
    const found = { ...parsed.errors, ...missing(ofJob, texts, []) };
    const spec = parsed.message['job'] as JobSpec;
    if (!isEmpty(found) || !(await askToRun('Submit this job?', spec))) return found;
    const { job_id, job_ids, existing } = await call('SubmitJob', { spec, idempotency_key: key });
    draft.drop();
    location.hash = link('jobs', job_id);
    tell(
      existing
        ? `Job ${job_id} already exists.`
        : job_ids.length > 1
          ? `Created jobs ${job_ids.join(', ')}.`
          : `Created job ${job_id}.`,
    );
    return {};
  };
  return (
    <form
      class="editor narrow"
      onSubmit={(event) => {
        event.preventDefault();
        void submit()
          .catch((e: unknown) => errorsOf(ofJob, e, (path) => path.replace(/^spec/, 'job')))
          .then(setErrors)
          .then(focusError);
      }}
    >
      {draft.restored && <Restored />}
      <Sections
        fields={ofJob}
        form={{
          texts,
          errors,
          set: (id, text) => {
            setTexts((old) => ({ ...old, [id]: text }));
            setErrors({});
          },
        }}
      />
      <Problem text={errors['']} />
      <div class="acts">
        <button type="submit" class="main">
          Submit
        </button>
        <a class="button" href="#/jobs" onClick={draft.drop}>
          Discard
        </a>
      </div>
    </form>
  );
}

export function SubmitJob() {
  const job_id = param('copy');
  const loaded = useLoad(job_id, async () => (job_id ? (await call('GetJob', { job_id })).job : null), 0);
  return (
    <>
      <nav class="path" aria-label="Breadcrumb">
        <a href="#/jobs">Jobs</a>
      </nav>
      <Heading title="Submit a job" />
      <Shown of={loaded}>
        {(job) =>
          caller.value &&
          (may('SubmitJob') ? <JobForm initial={job ? textsOf(ofOwnJob, { job: job.spec }) : newJob()} /> : <Denied />)
        }
      </Shown>
    </>
  );
}
