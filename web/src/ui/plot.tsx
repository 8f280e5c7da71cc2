/* The frame of a bar chart: its scale, its time axis, and the selection of a bar with the pointer or the keyboard. */
import type { ComponentChildren } from 'preact';

/* The value at the top of a chart, and the labels of the top, the middle and the bottom. */
export interface Scale {
  top: number;
  labels: string[];
}

/* Returns the lowest round scale that includes @most. Its middle is a whole number of the unit. */
export function countScale(most: number, unit = 1, suffix = ''): Scale {
  const power = 10 ** Math.max(0, Math.floor(Math.log10(most / unit / 2)));
  const half = power * ([1, 2, 3, 4, 5].find((n) => 2 * n * power * unit >= most) ?? 10);
  const label = (n: number): string => n.toLocaleString('en', { notation: suffix ? 'standard' : 'compact' }) + suffix;
  return { top: 2 * half * unit, labels: [label(2 * half), label(half), '0'] };
}

const units = Object.entries({ d: 86400000, h: 3600000, m: 60000, s: 1000 });

export function durationScale(mostMs: number): Scale {
  const [suffix, unit] = units.find(([, ms]) => mostMs > ms) ?? ['ms', 1];
  return countScale(mostMs, unit, suffix);
}

interface Props {
  label: string;
  scale: Scale;
  slots: number;
  first?: number; // the first slot that has a bar
  times: [slot: number, label: string][];
  pointed: number; // the selected slot, or -1
  point: (slot: number) => void;
  tip: string[]; // the lines that describe the selected slot
  open?: () => void; // opens the page of the selected slot
  children: ComponentChildren; // shapes, in which a slot is 1 wide and the chart is 100 high
}

export function Plot({ label, scale, slots, first = 0, times, pointed, point, tip, open, children }: Props) {
  const select = (slot: number): void => {
    point(Math.min(Math.max(slot, first), slots - 1));
  };
  const follow = (event: PointerEvent): void => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    select(Math.floor(((event.clientX - box.left) / box.width) * slots));
  };
  const press = (event: KeyboardEvent): void => {
    const slot = { ArrowLeft: pointed - 1, ArrowRight: pointed + 1, Home: first, End: slots }[event.key];
    if (event.key === 'Enter') open?.();
    if (slot === undefined) return;
    event.preventDefault();
    select(slot);
  };
  const at = (slot: number): string => `${String((100 * slot) / slots)}%`;
  return (
    <div class="plot">
      <div class="scale" aria-hidden="true">
        {scale.labels.map((text) => (
          <span key={text}>{text}</span>
        ))}
      </div>
      <div>
        <svg
          class="bars"
          role="img"
          aria-label={label}
          tabindex={0}
          viewBox={`0 0 ${String(slots)} 100`}
          preserveAspectRatio="none"
          onPointerMove={follow}
          onPointerDown={follow}
          onPointerLeave={(event) => {
            if (event.pointerType === 'mouse') point(-1);
          }}
          onFocus={() => {
            if (pointed < 0) select(slots);
          }}
          onBlur={() => {
            point(-1);
          }}
          onKeyDown={press}
          onClick={open}
        >
          <path class="base" d={`M0 0H${String(slots)}M0 50H${String(slots)}`} />
          {pointed >= 0 && <rect class="off faint" x={pointed} width={1} height={100} />}
          {children}
        </svg>
        <div class="times" aria-hidden="true">
          {times.map(([slot, text]) => (
            <span key={slot} style={{ left: at(slot) }}>
              {text}
            </span>
          ))}
        </div>
        {/* The tip is on the side of the bar that has more space. */}
        <div
          class="tip"
          aria-live="polite"
          style={2 * pointed < slots ? { left: at(pointed + 2) } : { right: at(slots - pointed + 1) }}
        >
          {tip.map((line) => (
            <div key={line}>{line}</div>
          ))}
        </div>
      </div>
    </div>
  );
}
