/* The live output of an attempt. The text is appended to the DOM directly, because it can be too large to render repeatedly. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { ansiDecoder, type Run } from '../ui/ansi';
import { followLogs, logsUrl } from '../api/api';
import { Select } from '../ui/list';
import { bytesText } from '../ui/words';

/* The page shows only the end of longer output. The download has all of it. */
const SHOWN_BYTES = 1024 * 1024;
const SHOWN_CHARACTERS = 2 * SHOWN_BYTES;
const SHOWN_RUNS = 30000;
const SHOWN_LINES = 10000; // The browser needs seconds to lay out 1 MiB of short lines.
const MATCHES_MAX = 1000;
const SEARCH_DELAY_MS = 150;

interface Props {
  jobId: string;
  attempt: number;
  attempts: number[];
  choose: (attempt: number) => void;
  bytes: number; // the size of the output, if the job has reported it
  isOpen: boolean; // true if the attempt is still running
  onEnd: () => void;
}

function nodeOf({ text, style }: Run): Node {
  return style ? Object.assign(document.createElement('span'), { className: style, textContent: text }) : new Text(text);
}

const countLines = (text: string): number => text.split('\n').length - 1;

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

export function Output({ jobId, attempt, attempts, choose, bytes, isOpen, onEnd }: Props) {
  const box = useRef<HTMLPreElement>(null);
  const [seen, setSeen] = useState({ bytes: 0, isCut: false, isTail: false, hasEnded: false });
  const [isBroken, setBroken] = useState(false);
  const [isWrapped, setWrapped] = useState(true);
  const [query, setQuery] = useState('');
  const [matches, setMatches] = useState({ query, ranges: [] as Range[] });
  const [step, setStep] = useState(0);
  const latest = useRef({ onEnd, query });
  latest.current = { onEnd, query };

  useEffect(() => {
    const start = Math.max(0, bytes - SHOWN_BYTES);
    const utf8 = new TextDecoder();
    const decode = ansiDecoder();
    let characters = 0;
    let nodes = 0;
    let lines = 0;
    let frame = 0;
    let isCut = start > 0;
    let total = start;
    box.current?.replaceChildren();
    setSeen({ bytes: 0, isCut, isTail: false, hasEnded: false });
    return followLogs(
      jobId,
      attempt,
      start,
      (part, data) => {
        const pre = box.current;
        if (!pre) return;
        // Reading or setting the scroll position forces a layout, so it is done once for each frame and not for each part.
        if (!frame) {
          // If the user has scrolled up or is searching, the position does not change.
          const isAtEnd = !latest.current.query && pre.scrollHeight - pre.scrollTop - pre.clientHeight < 40;
          frame = requestAnimationFrame(() => {
            frame = 0;
            if (isAtEnd) pre.scrollTop = pre.scrollHeight;
          });
        }
        for (const run of decode(utf8.decode(data, { stream: !part.end }), part.end)) {
          pre.append(nodeOf(run));
          characters += run.text.length;
          lines += countLines(run.text);
          nodes++;
        }
        total += data.length;
        while (pre.firstChild && (lines > SHOWN_LINES || ((characters > SHOWN_CHARACTERS || nodes > SHOWN_RUNS) && nodes > 1))) {
          const text = pre.firstChild.textContent ?? '';
          const kept =
            lines > SHOWN_LINES
              ? text
                  .split('\n')
                  .slice(lines - SHOWN_LINES)
                  .join('\n')
              : '';
          characters -= text.length - kept.length;
          lines -= countLines(text) - countLines(kept);
          isCut = true;
          if (kept) pre.firstChild.textContent = kept;
          else {
            pre.firstChild.remove();
            nodes--;
          }
        }
        setSeen({ bytes: total, isCut, isTail: part.tail_only, hasEnded: part.end });
        if (part.end) latest.current.onEnd();
      },
      setBroken,
    );
  }, [jobId, attempt]);

  // A pending search is not postponed, so that it also happens while output keeps arriving.
  const timer = useRef(0);
  useEffect(() => {
    timer.current ||= window.setTimeout(() => {
      const text = latest.current.query;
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

  const isLive = isOpen && !seen.hasEnded;
  return (
    <section class="output" aria-labelledby="output-title">
      <div class="bar">
        <h2 id="output-title">Output</h2>
        <span class="quiet">
          {isLive && <span class={isBroken ? 'live broken' : 'live'}>{isBroken ? 'reconnecting' : 'live'}</span>}
          {seen.bytes > 0 && bytesText(seen.bytes)}
        </span>
      </div>
      <div class="tools">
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
        {attempts.length > 1 && (
          <Select
            label="Attempt"
            value={String(attempt)}
            options={attempts.map((n) => [String(n), `Attempt ${String(n)}`])}
            set={(n) => {
              choose(Number(n));
            }}
          />
        )}
        <label class="check">
          <input
            type="checkbox"
            checked={isWrapped}
            onChange={() => {
              setWrapped(!isWrapped);
            }}
          />
          Wrap lines
        </label>
        <a href={logsUrl(jobId, attempt)} download={`${jobId}-${String(attempt)}.log`}>
          Download
        </a>
      </div>
      {seen.isCut && <p class="quiet cut">Only the end of the output is shown and searched. The download contains all of it.</p>}
      {seen.isTail && <p class="quiet cut">The worker is unreachable, so only the tail that is stored with the result is shown.</p>}
      {/* A scrollable region must be reachable with the keyboard. */}
      <pre ref={box} class={isWrapped ? '' : 'unwrapped'} tabIndex={0} role="region" aria-label={`Output of job ${jobId}`} />
      {seen.bytes === 0 && (
        <p class="quiet nothing">{seen.hasEnded ? 'The job produced no output.' : isOpen ? 'No output yet.' : 'Loading...'}</p>
      )}
    </section>
  );
}
