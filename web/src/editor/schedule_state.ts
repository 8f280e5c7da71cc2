/* The state of the schedule form: its texts, their validation by the node, and saving. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { ApiError, call, messageOf, UnknownOutcome } from '../api/api';
import { changesOf, errorsOfSpec, isEmpty, merged, missingInSpec, specFrom, stepIds, textsOfSpec } from './definition';
import { useDraft } from '../forms/draft';
import type { Texts } from '../forms/fields';
import { focusError } from '../forms/form';
import { link } from '../ui/route';
import type { PreviewScheduleResponse, Schedule, ScheduleSpec } from '../api/types';
import { tell } from '../ui/ui';
import { fromYaml, toYaml } from './yaml';

const PREVIEW_DELAY_MS = 200;

interface Checked {
  errors: Texts;
  preview?: PreviewScheduleResponse;
}

/* Validates an unfinished definition on the node. The preview depends only on the timing fields, so it survives other errors. */
async function check(texts: Texts, original: ScheduleSpec | undefined): Promise<Checked> {
  const { spec: whole, errors } = specFrom(texts, original);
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

/* @stored is the schedule that is edited, or undefined for a new one. A new one may start as the definition @copied. */
export function useScheduleEditor(initial: Texts, stored: Schedule | undefined, copied: ScheduleSpec | undefined) {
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
  const original = base?.spec ?? copied;
  const { spec, errors: syntaxErrors } = useMemo(() => specFrom(texts, original), [texts, base]);
  const before = useMemo(() => (base ? textsOfSpec(base.spec) : {}), [base]);
  const after = useMemo(() => textsOfSpec(spec, stepIds(texts)), [spec]);
  const errors = { ...checked?.errors, ...rejected };
  if (texts !== initial || sourceError) draft.keep({ base, texts, source, sourceError });

  useEffect(() => {
    let isStale = false;
    const timer = setTimeout(
      () =>
        void check(texts, original).then((c) => {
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
    const result = await check(texts, original);
    setChecked(result);
    const found = { ...result.errors, ...missingInSpec(texts, texts['after']?.trim() ? ['name'] : ['name', 'cron']) };
    if (!isEmpty(found)) reject(found);
    else if (base && changesOf(before, after).length === 0) tell('Nothing has changed.');
    else setReviewing(true);
  };
  /* Saves the changes other than the name, and returns the node's warnings. If another user has changed the schedule, applies the
   * changes to that version in the form instead, and returns undefined. */
  const update = async ({ spec: { name }, version }: Schedule): Promise<string[] | undefined> => {
    const differs = (a: Texts, b: Texts): boolean => changesOf(a, b).some((c) => c.key !== 'name');
    if (!differs(before, after)) return [];
    try {
      const saved = await call('UpdateSchedule', { spec: { ...spec, name }, version });
      setBase(saved.schedule);
      setTexts(textsOfSpec(spec)); // The ids of the steps must match those of the new base.
      setConflict(undefined);
      return saved.warnings;
    } catch (e) {
      if (!(e instanceof ApiError && e.field === 'version')) throw e;
    }
    const { schedule } = await call('GetSchedule', { name });
    const theirs = textsOfSpec(schedule.spec);
    // If the response to an earlier save was lost, the newest version is the user's own.
    const isSaved = !differs(theirs, textsOfSpec(spec));
    const next = isSaved ? textsOfSpec(spec) : merged(before, after, theirs);
    setConflict(isSaved ? undefined : before);
    setBase(schedule);
    setTexts(next);
    if (source !== undefined) setSource(toYaml(next));
    return isSaved ? [] : undefined;
  };
  /* Returns the node's warnings. */
  const rename = async ({ spec: { name }, created_at_ms }: Schedule): Promise<string[]> => {
    try {
      return (await call('RenameSchedule', { name, new_name: spec.name })).warnings;
    } catch (e) {
      // If the response to an earlier rename was lost, the schedule already has the new name.
      if (!(e instanceof ApiError && e.status === 404)) throw e;
      const found = await call('GetSchedule', { name: spec.name }).catch(() => undefined);
      if (found?.schedule.created_at_ms !== created_at_ms) throw e;
      return [];
    }
  };
  /* After an unknown outcome, the review stays open and shows the error. */
  const save = async (): Promise<void> => {
    let warnings;
    try {
      warnings = base ? await update(base) : (await call('CreateSchedule', { spec, paused })).warnings;
      if (!warnings) return;
      if (base && base.spec.name !== spec.name) warnings = [...new Set([...warnings, ...(await rename(base))])];
    } catch (e) {
      if (e instanceof UnknownOutcome) throw e;
      const notRenamed = `The schedule was not renamed, but any other changes were saved. ${messageOf(e)}`;
      reject(warnings ? { name: notRenamed } : errorsOfSpec(texts, e));
      return;
    }
    draft.drop();
    location.hash = link('schedules', spec.name);
    tell(`${spec.name} was ${base ? 'saved' : 'created'}.`, { warnings });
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
  const showForm = (): void => {
    if (sourceError) focusError();
    else setSource(undefined);
  };
  const endReview = (): void => {
    setReviewing(false);
  };

  return {
    definition: { texts, errors, rejected, source, sourceError, edit, editYaml, showForm, showYaml },
    saving: { spec, before, conflict, paused, setPaused, save, endReview },
    draft,
    base,
    after,
    checked,
    isReviewing,
    review,
  };
}

export type ScheduleEditor = ReturnType<typeof useScheduleEditor>;
