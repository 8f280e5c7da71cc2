/* Splits terminal output into runs of styled text.
 *
 * Only colours, bold, italics and underlining are honoured, as class names from a fixed set. Every colour is mapped to one of six hues
 * that are legible in both themes, so output cannot hide text. Other escape sequences, including hyperlinks, are dropped. */
import { plain } from './words';

export interface Run {
  text: string;
  style: string; // class names
}

const sequence = /\x1b(?:\[([0-?]{0,64})[ -/]{0,4}([@-~])|\][^\x07\x1b\n]{0,2048}(?:\x07|\x1b\\)|[()][0-~])/g;
const unfinished = /(?:\x1b(?:\[[0-?]{0,64}[ -/]{0,4}|\][^\x07\x1b\n]{0,2048}\x1b?|[()])?|\r)$/;

/* Returns the number of the closest basic colour, or 0 for a shade of grey. */
function hue(rgb: number[]): number {
  const middle = (Math.max(...rgb) + Math.min(...rgb)) / 2;
  return rgb.reduce((bits, value, i) => bits | (value > middle ? 1 << i : 0), 0);
}

/* Removes the arguments of the code 38 or 48 from @codes, and returns their colour. */
function extendedColour(codes: number[]): number {
  if (codes.shift() === 2) return hue(codes.splice(0, 3));
  const n = codes.shift() ?? 0;
  return n < 16 ? n % 8 : n > 231 ? 0 : hue([Math.floor((n - 16) / 36), Math.floor((n - 16) / 6) % 6, (n - 16) % 6]);
}

const switches: Record<number, [string, boolean] | undefined> = {
  1: ['bold', true],
  3: ['italic', true],
  4: ['underline', true],
  22: ['bold', false],
  23: ['italic', false],
  24: ['underline', false],
};

/* Returns a function that decodes consecutive chunks. An escape sequence may be split between chunks. */
export function ansiDecoder(): (chunk: string, isLast: boolean) => Run[] {
  const active = new Map<string, string>();
  let rest = '';
  const select = (codes: number[]): void => {
    for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
      const change = switches[code];
      const layer = [3, 9].includes(Math.floor(code / 10)) ? 'fg' : [4, 10].includes(Math.floor(code / 10)) ? 'bg' : '';
      if (code === 0) active.clear();
      else if (change) active.set(change[0], change[1] ? change[0] : '');
      else if (layer) {
        const colour = code % 10 === 8 ? extendedColour(codes) : code % 10;
        active.set(layer, colour >= 1 && colour <= 6 ? `${layer}${String(colour)}` : '');
      }
    }
  };
  return (chunk, isLast) => {
    const all = rest + chunk;
    rest = isLast ? '' : (unfinished.exec(all)?.[0] ?? '');
    const text = all.slice(0, all.length - rest.length);
    const runs: Run[] = [];
    const add = (part: string): void => {
      // Each update of a progress bar gets its own line.
      if (part) runs.push({ text: plain(part.replace(/\r\n?/g, '\n'), false), style: [...active.values()].join(' ').trim() });
    };
    let at = 0;
    for (const match of text.matchAll(sequence)) {
      add(text.slice(at, match.index));
      at = match.index + match[0].length;
      if (match[2] === 'm') select((match[1] ?? '').replace('::', ':').split(/[;:]/).map(Number));
    }
    add(text.slice(at));
    return runs;
  };
}

export const withoutColours = (text: string): string => text.replace(sequence, '');

/* Returns the last @count lines of base64-encoded output, without escape sequences. */
export function outputTail(encoded: string, count: number): string {
  const text = new TextDecoder().decode(Uint8Array.from(atob(encoded), (c) => c.charCodeAt(0)));
  return withoutColours(text)
    .trimEnd()
    .split(/\r\n?|\n/)
    .slice(-count)
    .join('\n');
}
