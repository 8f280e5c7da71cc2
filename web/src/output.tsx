/* What an attempt writes, as it writes it. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { followLogs } from './api';
import { Command } from './ui';
import { bytesText, plain } from './words';

/* The browser shows the end of long output; the command line has all of it. */
const SHOWN_BYTES = 256 * 1024;
const SHOWN_CHARACTERS = 512 * 1024;

interface Props {
  jobId: string;
  attempt: number;
  bytes: number; // written so far, as the job says
  isOpen: boolean; // it still runs
  onEnd: () => void;
}

export function Output({ jobId, attempt, bytes, isOpen, onEnd }: Props) {
  const box = useRef<HTMLPreElement>(null);
  const [start] = useState(Math.max(0, bytes - SHOWN_BYTES));
  const [seen, setSeen] = useState({ bytes: 0, isCut: start > 0, isTail: false, hasEnded: false });
  const [isBroken, setBroken] = useState(false);
  const end = useRef(onEnd);
  end.current = onEnd;

  useEffect(() => {
    const decoder = new TextDecoder();
    let characters = 0;
    let isCut = start > 0;
    let total = 0;
    return followLogs(
      jobId,
      attempt,
      start,
      (part, data) => {
        const pre = box.current;
        if (!pre) return;
        const text = plain(decoder.decode(data, { stream: !part.end }), false);
        // Somebody who reads further up stays there.
        const isAtEnd = pre.scrollHeight - pre.scrollTop - pre.clientHeight < 40;
        if (text) pre.append(text);
        characters += text.length;
        total += data.length;
        while (characters > SHOWN_CHARACTERS && pre.childNodes.length > 1) {
          characters -= pre.firstChild?.textContent?.length ?? 0;
          pre.firstChild?.remove();
          isCut = true;
        }
        if (isAtEnd) pre.scrollTop = pre.scrollHeight;
        setSeen({ bytes: total, isCut, isTail: part.tail_only, hasEnded: part.end });
        if (part.end) end.current();
      },
      setBroken,
    );
  }, [jobId, attempt, start]);

  const isLive = isOpen && !seen.hasEnded;
  return (
    <section class="output" aria-labelledby="output-title">
      <div class="bar">
        <h2 id="output-title">Output</h2>
        <span class="quiet">
          {isLive && <span class={isBroken ? 'live broken' : 'live'}>{isBroken ? 'reconnecting' : 'live'}</span>}
          {bytesText(seen.isCut ? Math.max(bytes, seen.bytes) : seen.bytes)}
        </span>
      </div>
      {seen.isCut && (
        <p class="quiet cut">
          Only the end of the output is shown. To see all of it, run: <Command text={`chronos job logs ${jobId} --attempt ${String(attempt)}`} />
        </p>
      )}
      {seen.isTail && <p class="quiet cut">The worker is unreachable, so only the tail that is stored with the result is shown.</p>}
      {/* A region that can be scrolled must be one that the keyboard can reach. */}
      <pre ref={box} tabIndex={0} role="region" aria-label={`Output of job ${jobId}`} />
      {seen.bytes === 0 && (
        <p class="quiet nothing">{seen.hasEnded ? 'The job produced no output.' : isOpen ? 'No output yet.' : ''}</p>
      )}
    </section>
  );
}
