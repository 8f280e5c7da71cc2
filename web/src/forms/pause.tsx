/* The dialog that asks for the reason and the end of a pause. Schedules, queues and tasks share it. */
import { useState } from 'preact/hooks';
import { FormDialog } from './form';
import { HOUR_MS } from '../ui/list';
import { type PauseRequest, pauseAsked } from '../ui/ui';
import { inputTime, parseTime, plain, zone } from '../ui/words';

const DEFAULT_REASON = 'paused from the dashboard';
const CHOSEN = 'At a chosen time';
/* The length of the pause in hours. */
const ends: Record<string, number> = { 'When it is resumed': 0, 'In 1 hour': 1, 'In 4 hours': 4, 'In 1 day': 24, [CHOSEN]: 0 };

function Form({ title, text, code, label, pause, answer }: PauseRequest) {
  const [reason, setReason] = useState('');
  // The end is fixed when it is chosen, so that a request that is repeated after a lost response stays the same.
  const [[end, endMs], setEnd] = useState(['When it is resumed', 0]);
  const [time, setTime] = useState(inputTime(Date.now() + 24 * HOUR_MS));
  const submit = async (): Promise<void> => {
    const until_ms = end === CHOSEN ? parseTime(time) : endMs;
    if (until_ms > 0 && until_ms <= Date.now()) throw new Error('The end of the pause must be in the future.');
    await pause({ reason: reason.trim() || DEFAULT_REASON, until_ms });
    answer(true);
  };
  return (
    <FormDialog
      title={title}
      label={label}
      submit={submit}
      onClose={() => {
        answer(false);
      }}
    >
      <p>{text}</p>
      {code && (
        <code class="block" tabIndex={0}>
          {plain(code, false)}
        </code>
      )}
      <div class="fields">
        <div class="field">
          <label for="pause-reason">Reason</label>
          <input
            id="pause-reason"
            autofocus
            autocomplete="off"
            placeholder={DEFAULT_REASON}
            value={reason}
            onInput={(event) => {
              setReason(event.currentTarget.value);
            }}
          />
        </div>
        <div class="field">
          <label for="pause-end">The pause ends</label>
          <select
            id="pause-end"
            value={end}
            onChange={({ currentTarget: { value } }) => {
              const hours = ends[value] ?? 0;
              setEnd([value, hours && Date.now() + hours * HOUR_MS]);
            }}
          >
            {Object.keys(ends).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </div>
        {end === CHOSEN && (
          <div class="field">
            <label for="pause-time">Time ({zone.value})</label>
            <input
              id="pause-time"
              type="datetime-local"
              required
              value={time}
              onInput={(event) => {
                setTime(event.currentTarget.value);
              }}
            />
          </div>
        )}
      </div>
    </FormDialog>
  );
}

export const PauseDialog = () => (pauseAsked.value ? <Form {...pauseAsked.value} /> : null);
