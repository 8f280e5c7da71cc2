/* Searches the output of an attempt, and highlights the matches. */
import type { RefObject } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';

const MATCHES_MAX = 1000;
const SEARCH_DELAY_MS = 150;

interface Props {
  box: RefObject<HTMLPreElement | null>;
  seen: object; // a value that changes whenever the text in the box does
  query: string;
  setQuery: (query: string) => void;
}

/* Returns the occurrences of a text, ignoring case. A match can span several colours. */
function findRanges(pre: HTMLElement, query: string): Range[] {
  const nodes = [...pre.childNodes].map((node) => (node.firstChild ?? node) as Text);
  const ranges: Range[] = [];
  let i = 0;
  let start = 0;
  const position = (offset: number): [Node, number] => {
    while (offset > start + (nodes[i]?.length ?? Infinity)) start += nodes[i++]?.length ?? 0;
    return [nodes[i] ?? pre, offset - start];
  };
  for (const match of nodes
    .map((node) => node.data)
    .join('')
    .matchAll(new RegExp(query.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'gi'))) {
    const range = new Range();
    range.setStart(...position(match.index));
    range.setEnd(...position(match.index + match[0].length));
    if (ranges.push(range) === MATCHES_MAX) break;
  }
  return ranges;
}

export function OutputSearch({ box, seen, query, setQuery }: Props) {
  const [matches, setMatches] = useState({ query, ranges: [] as Range[] });
  const [step, setStep] = useState(0);
  const latestQuery = useRef(query);
  latestQuery.current = query;

  // A pending search is not postponed, so that it also happens while output keeps arriving.
  const timer = useRef(0);
  useEffect(() => {
    timer.current ||= window.setTimeout(() => {
      const text = latestQuery.current;
      timer.current = 0;
      setMatches({ query: text, ranges: text && box.current ? findRanges(box.current, text) : [] });
    }, SEARCH_DELAY_MS);
  }, [query, seen]);

  const count = matches.ranges.length;
  const index = ((step % count) + count) % count;
  const current = matches.ranges[index];
  useEffect(() => {
    // Firefox before version 140 cannot highlight ranges. It still scrolls to each match.
    if (!current || !('highlights' in CSS)) return undefined;
    CSS.highlights.set('match', new Highlight(...matches.ranges)).set('current', new Highlight(current));
    return () => {
      CSS.highlights.clear();
    };
  }, [matches, current]);
  useEffect(() => {
    const pre = box.current;
    if (!pre || !current) return;
    const [outer, inner] = [pre.getBoundingClientRect(), current.getBoundingClientRect()];
    pre.scrollBy(inner.left - outer.left - outer.width / 2, inner.top - outer.top - outer.height / 2);
  }, [matches.query, step]);

  return (
    <>
      <input
        type="search"
        aria-label="Search the output"
        placeholder="Search"
        value={query}
        onInput={(event) => {
          setQuery(event.currentTarget.value);
          setStep(0);
        }}
        onKeyDown={(event) => {
          if (event.key === 'Enter') setStep(step + (event.shiftKey ? -1 : 1));
        }}
      />
      <span class="quiet" aria-live="polite">
        {matches.query &&
          (count === 0 ? 'No matches' : `${String(index + 1)} of ${String(count)}${count === MATCHES_MAX ? '+' : ''}`)}
      </span>
      {count > 1 && (
        <button
          type="button"
          aria-label="Previous match"
          onClick={() => {
            setStep(step - 1);
          }}
        >
          ↑
        </button>
      )}
      {count > 1 && (
        <button
          type="button"
          aria-label="Next match"
          onClick={() => {
            setStep(step + 1);
          }}
        >
          ↓
        </button>
      )}
    </>
  );
}
