/* The settings of a queue: its limits, circuits and pause. */
import { useState } from 'preact/hooks';
import { queueFields } from '../../generated/forms';
import { call } from '../api/api';
import { type Field, textsOf } from '../forms/fields';
import { MessageDialog } from '../forms/form';
import type { Queue } from '../api/types';
import { Act, ask, tell, Time } from '../ui/ui';
import { countText, elapsedText, plain } from '../ui/words';

export function limitsOf({ settings: s }: Queue): string {
  const limits = [
    s.max_running > 0 && `${String(s.max_running)} running`,
    s.max_running_per_key > 0 && `${String(s.max_running_per_key)} running per key`,
    s.fair && 'round-robin by key',
    s.rate && `${countText(s.rate.starts, 'start')} per ${elapsedText(s.rate.period_ms)}`,
    s.rate_per_key && `${countText(s.rate_per_key.starts, 'start')} per ${elapsedText(s.rate_per_key.period_ms)} for each key`,
    s.max_pending > 0 && `${String(s.max_pending)} pending`,
    s.breaker && `breaker after ${String(s.breaker.failures)} failed`,
    s.scale_up_within_ms > 0 && `workers start within ${elapsedText(s.scale_up_within_ms)}`,
  ];
  return limits.filter(Boolean).join(', ');
}

export function Circuits({ queue: { circuits, open_circuits } }: { queue: Queue }) {
  return (
    <>
      {circuits.map((c) => (
        <div key={c.limit_key} class="quiet words">
          {plain(c.limit_key) || 'Jobs without a key'}: open since <Time ms={c.opened_at_ms} />, {c.pending} waiting,{' '}
          <a href={`#/jobs/${c.last_job_id}`}>last failure</a>
        </div>
      ))}
      {open_circuits > circuits.length && <div class="quiet">and {open_circuits - circuits.length} more</div>}
    </>
  );
}

const limitFields = queueFields.filter((f) => f.path[0] !== 'notify');
const queueName: Field = {
  key: 'name',
  path: ['name'],
  kind: 'TEXT',
  help: 'The name of the queue.',
  limits: '',
  default: '',
  choices: {},
  submitOnly: false,
  payload: '',
  notFor: [],
};

export function QueueDialog({ queue, onClose }: { queue?: Queue; onClose: () => void }) {
  const [initial] = useState(queue ? textsOf(limitFields, queue.settings) : {});
  const save = async (message: object): Promise<void> => {
    const { name = queue?.name, ...settings } = message as { name?: string };
    const texts = textsOf(limitFields, settings);
    // Sending only the changed fields preserves concurrent changes to the others. An empty list would replace all of them.
    const fields = [...new Set(limitFields.filter((f) => texts[f.key] !== initial[f.key]).map((f) => f.path[0] ?? ''))];
    if (fields.length > 0) await call('SetQueue', { name, settings, fields });
    tell(fields.length > 0 ? `Queue ${name ?? ''} was saved.` : 'Nothing has changed.');
  };
  return (
    <MessageDialog
      title={queue ? `Limits of ${queue.name}` : 'Set the limits of a queue'}
      label="Save"
      fields={queue ? limitFields : [queueName, ...limitFields]}
      initial={initial}
      save={save}
      onClose={onClose}
    />
  );
}

export function QueueButtons({ queue, edit, reload }: { queue: Queue; edit: () => void; reload: () => void }) {
  const { name, paused, pending } = queue;
  const pause = async (): Promise<void> => {
    await call('PauseQueue', { name, reason: 'paused from the dashboard' });
    reload();
  };
  const resume = async (): Promise<void> => {
    const text = `Its pending jobs (${String(pending)}) start as its limits allow.`;
    if (pending === 0 || (await ask({ title: `Resume ${name}?`, text, label: 'Resume' }))) await call('ResumeQueue', { name });
    reload();
  };
  return (
    <>
      <button type="button" aria-label={`Edit: ${name}`} onClick={edit}>
        Edit
      </button>
      <Act label={paused ? 'Resume' : 'Pause'} about={name} act={paused ? resume : pause} />
      {!paused && queue.open_circuits > 0 && <Act label="Close circuits" about={name} act={resume} />}
    </>
  );
}
