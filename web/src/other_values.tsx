/* Run with other values: arguments behind those of the command, and variables. For this one run. */
import { useState } from 'preact/hooks';
import type { OtherValues } from './acts';
import { mapOf } from './fields';
import { FormDialog } from './form';
import type { JobSpec } from './types';
import { commandText, plain } from './words';

export function OtherValuesDialog(props: {
  title: string;
  spec: JobSpec;
  hasOverlap: boolean;
  run: (values: OtherValues) => Promise<void>;
  onClose: () => void;
}) {
  const [args, setArgs] = useState('');
  const [env, setEnv] = useState('');
  const [ignoreOverlap, setIgnoreOverlap] = useState(false);
  const takesArgs = props.spec.command !== undefined;
  const submit = async (): Promise<void> => {
    await props.run({ args: args.split('\n').filter((line) => line !== ''), env: mapOf(env), ignoreOverlap });
    props.onClose();
  };
  return (
    <FormDialog title={props.title} label="Run" submit={submit} onClose={props.onClose}>
      <p class="quiet">These values apply to this run only. The command is:</p>
      <code class="block" tabIndex={0}>{plain(commandText(props.spec))}</code>
      {takesArgs && (
        <label>
          Additional arguments, one per line
          <textarea rows={2} value={args} spellcheck={false} onInput={(e) => { setArgs(e.currentTarget.value); }} />
        </label>
      )}
      <label>
        Environment variables, one NAME=VALUE per line
        <textarea rows={3} value={env} spellcheck={false} onInput={(e) => { setEnv(e.currentTarget.value); }} />
      </label>
      {props.hasOverlap && (
        <label class="check">
          <input
            type="checkbox"
            checked={ignoreOverlap}
            onChange={(e) => { setIgnoreOverlap(e.currentTarget.checked); }}
          />
          Run even if another run is still active
        </label>
      )}
    </FormDialog>
  );
}
