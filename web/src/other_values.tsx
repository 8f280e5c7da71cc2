/* Run with other values: arguments behind those of the command, and variables. For this one run. */
import { useState } from 'preact/hooks';
import { ApiError } from './api';
import type { JobSpec } from './types';
import { Dialog } from './ui';
import { commandText, plain } from './words';
import type { OtherValues } from './acts';

/* "NAME=VALUE" lines; the first that is none is told. */
export function variablesOf(text: string): Record<string, string> {
  const env: Record<string, string> = {};
  for (const line of text.split('\n')) {
    if (line.trim() === '') continue;
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`"${line}" must have the form NAME=VALUE`);
    env[line.slice(0, at).trim()] = line.slice(at + 1);
  }
  return env;
}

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
  const [error, setError] = useState('');
  const [isBusy, setBusy] = useState(false);
  const takesArgs = props.spec.command !== undefined;
  const submit = async (): Promise<void> => {
    setBusy(true);
    try {
      const lines = args.split('\n').filter((line) => line !== '');
      await props.run({ args: lines, env: variablesOf(env), ignoreOverlap });
      props.onClose();
    } catch (e) {
      setError(e instanceof ApiError || e instanceof Error ? e.message : String(e));
      setBusy(false);
    }
  };
  return (
    <Dialog title={props.title} onClose={props.onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (!isBusy) void submit();
        }}
      >
        <p class="quiet">These values apply to this run only. The command is:</p>
        <code class="block">{plain(commandText(props.spec))}</code>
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
        {error && (
          <p class="wrong" role="alert">
            {plain(error)}
          </p>
        )}
        <div class="acts">
          <button type="submit" class="main" aria-disabled={isBusy}>
            Run
          </button>
          <button type="button" onClick={props.onClose}>
            Close
          </button>
        </div>
      </form>
    </Dialog>
  );
}
