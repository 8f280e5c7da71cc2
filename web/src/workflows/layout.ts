/* A layered layout for the steps of a workflow. A step is in the layer after that of its last upstream step. Edges run at right
 * angles in the gaps between layers, and an edge that crosses a layer has a lane there, so no edge passes behind a step.
 * The layout also accepts the invalid graphs that occur during editing: it omits unknown dependencies and those that close a cycle. */

export interface Vertex {
  id: string;
  after: string[];
  rule: string; // the label of the incoming edges, or '' for none
}

interface Point {
  x: number;
  y: number;
}

export interface Layout {
  width: number;
  height: number;
  /* The top left corner of each step, and the point at which its edges arrive, ordered by layer. */
  boxes: (Point & { id: string; entry?: Point })[];
  /* Each segment crosses one gap. It belongs to the edges from step `from` to the steps `to`. */
  segments: { from: string; to: string[]; rule: string; path: string }[];
}

export const BOX_HEIGHT = 50;
const MARGIN = 12;
const SPACING = 12;
const LANE = 4;
const CHANNEL = 10;
const RADIUS = 6;

/* A step, or a lane of the edges that leave step `id`. `at` is its centre across the direction of the edges. */
interface Item {
  id: string;
  isLane: boolean;
  rule: string;
  to: string[];
  sources: Item[];
  at: number;
}

function layersOf(vertices: Vertex[]): Item[][] {
  const layers: Item[][] = [];
  const placed = new Map<string, [Item, number]>();
  const waiting = new Map(vertices.map((v) => [v.id, v]));
  for (;;) {
    const rest = [...waiting.values()];
    const v = rest.find((x) => !x.after.some((id) => waiting.has(id))) ?? rest[0];
    if (!v) return layers;
    waiting.delete(v.id);
    const upstream = [...new Set(v.after)].map((id) => placed.get(id)).filter((found) => found !== undefined);
    const depth = Math.max(0, ...upstream.map(([, layer]) => layer + 1));
    const sources = upstream.map(([step, layer]) => {
      let source = step;
      for (const items of layers.slice(layer + 1, depth)) {
        let lane = items.find((x) => x.isLane && x.id === step.id && x.rule === v.rule);
        if (!lane) items.push((lane = { id: step.id, isLane: true, rule: v.rule, to: [], sources: [source], at: 0 }));
        lane.to.push(v.id);
        source = lane;
      }
      return source;
    });
    const item = { id: v.id, isLane: false, rule: v.rule, to: [v.id], sources, at: 0 };
    (layers[depth] ??= []).push(item);
    placed.set(v.id, [item, depth]);
  }
}

/* Groups the sources of a layer by their targets. Each group has its own channel in the gap. A group comes before any group with a
 * target directly opposite one of its sources, because their lines would otherwise merge. */
function channelsOf(layer: Item[]): Item[][] {
  const groups = new Map<string, { sources: Item[]; targets: number[] }>();
  for (const source of new Set(layer.flatMap((item) => item.sources))) {
    const targets = layer.filter((item) => item.sources.includes(source)).map((item) => item.at);
    groups.set(targets.join(), { sources: [...(groups.get(targets.join())?.sources ?? []), source], targets });
  }
  const rest = [...groups.values()];
  const channels: Item[][] = [];
  while (rest.length > 0) {
    const free = rest.findIndex((g) => !rest.some((other) => other !== g && other.sources.some((s) => g.targets.includes(s.at))));
    channels.push(rest.splice(Math.max(free, 0), 1)[0]?.sources ?? []);
  }
  return channels;
}

export function layOut(vertices: Vertex[], boxWidth: number, isVertical: boolean): Layout {
  const [length, breadth] = isVertical ? [BOX_HEIGHT, boxWidth] : [boxWidth, BOX_HEIGHT];
  const point = (along: number, across: number): Point => (isVertical ? { x: across, y: along } : { x: along, y: across });
  const xy = (along: number, across: number): string => Object.values(point(along, across)).join(' ');
  const boxes: Layout['boxes'] = [];
  const segments: Layout['segments'] = [];
  let end = MARGIN; // of the previous layer
  let extent = 0;
  for (const layer of layersOf(vertices)) {
    const mean = (item: Item): number => item.sources.reduce((sum, s) => sum + s.at / item.sources.length, 0);
    let free = MARGIN;
    for (const item of layer.sort((a, b) => mean(a) - mean(b) || Number(a.isLane) - Number(b.isLane))) {
      const half = (item.isLane ? LANE : breadth) / 2;
      item.at = Math.max(free + half, item.sources.length > 0 ? Math.min(...item.sources.map((s) => s.at)) : 0);
      free = item.at + half + SPACING;
    }
    extent = Math.max(extent, free - SPACING);
    const channels = channelsOf(layer);
    const labelSpace = layer.some((item) => item.rule && !item.isLane) ? (isVertical ? 26 : 76) : 0;
    const start = channels.length > 0 ? end + (channels.length + (isVertical ? 2 : 3)) * CHANNEL + labelSpace : end;
    for (const item of layer) {
      if (!item.isLane)
        boxes.push({
          id: item.id,
          ...point(start, item.at - breadth / 2),
          entry: item.sources.length > 0 ? point(start, item.at) : undefined,
        });
      for (const source of item.sources) {
        const turn = end + (channels.findIndex((c) => c.includes(source)) + (isVertical ? 1.2 : 1.8)) * CHANNEL;
        const r = Math.sign(source.at - item.at) * Math.min(RADIUS, Math.abs(source.at - item.at) / 2);
        // The path starts at the target, so that the dashes of edges with the same target coincide.
        const path =
          `M${xy(item.isLane ? start + length : start, item.at)}L${xy(turn + RADIUS, item.at)}Q${xy(turn, item.at)} ${xy(turn, item.at + r)}` +
          `L${xy(turn, source.at - r)}Q${xy(turn, source.at)} ${xy(turn - RADIUS, source.at)}L${xy(end, source.at)}`;
        segments.push({ from: source.id, to: item.to, rule: item.rule, path });
      }
    }
    end = start + length;
  }
  const size = point(end + MARGIN, extent + MARGIN);
  return { width: size.x, height: size.y, boxes, segments };
}

/* Returns a layout of @width with one step in each row, in the order of @layout and without edges. */
export function asColumn({ boxes }: Layout, width: number): Layout & { boxWidth: number } {
  const rowHeight = BOX_HEIGHT + SPACING;
  return {
    width,
    height: boxes.length * rowHeight - SPACING + 2 * MARGIN,
    boxWidth: width - 2 * MARGIN,
    boxes: boxes.map(({ id }, i) => ({ id, x: MARGIN, y: MARGIN + i * rowHeight })),
    segments: [],
  };
}
