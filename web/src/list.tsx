/* Paging and filtering, shared by the pages that show lists. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { route, setQuery } from './route';

interface Pages {
  token: string; // page token of the current page
  index: number;
  go: (token?: string) => void; // opens the page of a token, or the previous page
}

/* Remembers the token of each visited page. A new @key returns to the first page. */
export function usePages(key = ''): Pages {
  const [visited, setVisited] = useState({ key, tokens: [''] });
  const tokens = visited.key === key ? visited.tokens : [''];
  return {
    token: tokens.at(-1) ?? '',
    index: tokens.length - 1,
    go: (token) => { setVisited({ key, tokens: token ? [...tokens, token] : tokens.slice(0, -1) }); },
  };
}

/* @next is the token of the next page, or '' on the last page. */
export function Pager({ pages, next, toTop = false }: { pages: Pages; next: string; toTop?: boolean }) {
  if (pages.index === 0 && !next) return null;
  const go = (token?: string): void => {
    pages.go(token);
    if (toTop) scrollTo(0, 0);
  };
  return (
    <nav class="pager" aria-label="Pagination">
      <button type="button" disabled={pages.index === 0} onClick={() => { go(); }}>
        Previous
      </button>
      <span>Page {pages.index + 1}</span>
      <button type="button" disabled={!next} onClick={() => { go(next); }}>
        Next
      </button>
    </nav>
  );
}

/* Returns the filter in the URL. `key` changes whenever the filter does. */
export function currentFilter(): { text: string; state: string; key: string; isSet: boolean } {
  const text = route.value.query.get('find') ?? '';
  const state = route.value.query.get('state') ?? '';
  return { text, state, key: `${text}\n${state}`, isSet: text !== '' || state !== '' };
}

/* @states are pairs of a value and its label. */
export function FilterForm(props: { label: string; placeholder: string; states: [string, string][] }) {
  const { text, state } = currentFilter();
  const [typed, setTyped] = useState(text);
  useLayoutEffect(() => { setTyped(text); }, [text]);
  return (
    <form
      class="filter"
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        setQuery({ find: typed.trim(), state });
      }}
    >
      <label>
        <span class="unseen">{props.label}</span>
        <input
          type="search"
          value={typed}
          placeholder={props.placeholder}
          onInput={(event) => { setTyped(event.currentTarget.value); }}
        />
      </label>
      <label>
        <span class="unseen">State</span>
        <select value={state} onChange={(event) => { setQuery({ find: typed.trim(), state: event.currentTarget.value }); }}>
          <option value="">Any state</option>
          {props.states.map(([value, label]) => (
            <option key={value} value={value}>{label}</option>
          ))}
        </select>
      </label>
      <button type="submit">Filter</button>
    </form>
  );
}
