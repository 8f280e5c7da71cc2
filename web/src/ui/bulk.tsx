/* Actions on the selected rows of a list, or on everything that matches its filter. */
import { useState } from 'preact/hooks';
import { mapLimited, REST_ONLY, unconfirmedRest } from '../api/api';
import type { Found } from './list';
import { Tally } from './outcome';
import { Act, ask, askToPause, type Pause, tell } from './ui';
import { countText } from './words';

const ITEMS_MAX = 10000;
const NAMES_SHOWN = 50;
const QUICK_PREVIEW_MAX = 20;

export interface Selection<T> {
  chosen: Map<string, T>;
  idOf: (item: T) => string;
  set: (items: T[], isChosen: boolean) => void;
  clear: () => void;
}

/* The selection survives paging. A new @key clears it. */
export function useSelection<T>(key: string, idOf: (item: T) => string): Selection<T> {
  const [state, setState] = useState({ key, chosen: new Map<string, T>() });
  const chosen = state.key === key ? state.chosen : new Map<string, T>();
  return {
    chosen,
    idOf,
    set: (items, isChosen) => {
      const next = new Map(chosen);
      for (const item of items) {
        if (isChosen) next.set(idOf(item), item);
        else next.delete(idOf(item));
      }
      setState({ key, chosen: next });
    },
    clear: () => {
      setState({ key, chosen: new Map() });
    },
  };
}

export function Check<T>({ of, items, label }: { of: Selection<T>; items: T[]; label: string }) {
  return (
    <input
      type="checkbox"
      class="select"
      aria-label={label}
      checked={items.every((item) => of.chosen.has(of.idOf(item)))}
      onChange={(event) => {
        of.set(items, event.currentTarget.checked);
      }}
    />
  );
}

export interface BulkAction<T> {
  verb: string;
  question?: (items: string) => string; // the label of the confirmation, if it is not the verb followed by the items
  done: string;
  effect: string;
  isDanger?: boolean;
  isPause?: boolean; // true if the confirmation asks for a reason and an end, which run then receives
  applies: (item: T) => boolean;
  check?: (item: T) => void; // throws the remedy if an item rules out the whole action
  /* Returns the items that one question can cover, and a warning that describes them and the rest. */
  narrow?: (items: T[]) => [T[], string];
  /* Finds the other objects that the action affects. The question shows the warning, and the message what has become of them. */
  preview?: (ids: string[]) => Promise<{ warning: string; outcome: () => Promise<string> }>;
  batch: number; // the number of items in one call of run
  run: (ids: string[], tally: Tally, how: Pause | undefined, total: number) => Promise<void>;
}

/* Asks, and then applies the action to exactly the items that the question counted. Returns false if the selection is still needed. */
async function perform<T>(
  action: BulkAction<T>,
  chosen: string[],
  targets: () => Promise<[ids: string[], warning: string]>,
  noun: string,
): Promise<boolean> {
  const [rest, setRest] = unconfirmedRest<string[]>(action.verb, chosen.length > 0 ? [noun, chosen] : location.hash);
  const [ids, warning] = rest ? [rest, ''] : await targets();
  if (ids.length === 0) {
    tell(`None of these ${noun}s can be ${action.done}.`, { isError: true });
    return false;
  }
  const items = countText(ids.length, noun);
  const label = action.question?.(items) ?? `${action.verb} ${items}`;
  const code = ids.slice(0, NAMES_SHOWN).join(', ') + (ids.length > NAMES_SHOWN ? ', ...' : '');
  if (action.preview && ids.length > QUICK_PREVIEW_MAX) tell(`Checking what depends on ${items}...`);
  const others = await action.preview?.(ids);
  const text = rest ? REST_ONLY : action.effect;
  const question = { title: `${label}?`, text, warning: others?.warning ?? warning, code, label, isDanger: action.isDanger };
  let how: Pause | undefined;
  if (!(await (action.isPause ? askToPause(question, (chosen) => (how = chosen)) : ask(question)))) return false;
  const batches = Array.from({ length: Math.ceil(ids.length / action.batch) }, (_, i) =>
    ids.slice(i * action.batch, (i + 1) * action.batch),
  );
  const tally = new Tally();
  let finished = 0;
  await mapLimited(batches, async (batch) => {
    try {
      await action.run(batch, tally, how, ids.length);
    } catch (e) {
      tally.addError(e, batch);
    }
    finished += batch.length;
    if (finished % 100 === 0) tell(`${String(finished)} of ${String(ids.length)} done. Keep this page open.`);
  });
  const { unknown } = tally;
  setRest(unknown.length > 0 ? unknown.sort() : undefined);
  tally.report(noun, action.done, await others?.outcome());
  return unknown.length === 0;
}

export function BulkBar<T>(props: {
  noun: string;
  selection: Selection<T>;
  shown: T[];
  hasMore: boolean; // true if other pages may have further matches
  isFiltered: boolean;
  search: (rows: number, token: string) => Promise<Found<T>>;
  actions: BulkAction<T>[];
  reload: () => void;
}) {
  const { chosen, idOf } = props.selection;
  // A row may have changed its state since it was selected.
  const selected = [...chosen].map(([id, old]) => props.shown.find((x) => idOf(x) === id) ?? old);
  const actions = props.actions.filter(({ applies }) =>
    chosen.size > 0 ? selected.some(applies) : props.isFiltered && (props.hasMore || props.shown.some(applies)),
  );
  if (actions.length + chosen.size === 0) return null;
  const targets = async (action: BulkAction<T>): Promise<[string[], string]> => {
    const all = chosen.size > 0 ? selected.filter(action.applies) : await matches(action);
    for (const item of all) action.check?.(item);
    const [items, warning] = action.narrow?.(all) ?? [all, ''];
    return [items.map(idOf).sort(), warning];
  };
  const matches = async (action: BulkAction<T>): Promise<T[]> => {
    const items: T[] = [];
    let token = '';
    do {
      const found = await props.search(1000, token);
      items.push(...found.items.filter(action.applies));
      token = found.next;
      if (items.length > ITEMS_MAX)
        throw new Error(`More than ${countText(ITEMS_MAX, props.noun)} match. Narrow the filter, or use the command line.`);
    } while (token);
    return items;
  };
  return (
    <div class={chosen.size > 0 ? 'bulk floating' : 'bulk'} role="group" aria-label="Bulk actions">
      <span>{chosen.size > 0 ? `${String(chosen.size)} selected` : `All ${props.noun}s that match the filter:`}</span>
      {actions.map((action) => (
        <Act
          key={action.verb}
          label={action.verb}
          act={async () => {
            if (!(await perform(action, [...chosen.keys()].sort(), () => targets(action), props.noun))) return;
            props.selection.clear();
            props.reload();
          }}
        />
      ))}
      {chosen.size > 0 && (
        <button type="button" class="plain" onClick={props.selection.clear}>
          Clear selection
        </button>
      )}
    </div>
  );
}
