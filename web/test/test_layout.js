/* Tests src/workflows/layout.ts on seeded random graphs and on extreme shapes, in both orientations.
 *
 * Goal: boxes do not overlap, no edge passes through a box, and the edges are exactly the dependencies. */
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';

const bundle = buildSync({
  entryPoints: [fileURLToPath(new URL('../src/workflows/layout.ts', import.meta.url))],
  format: 'esm',
  write: false,
});
const { layOut, BOX_HEIGHT } = await import(`data:text/javascript,${encodeURIComponent(bundle.outputFiles[0].text)}`);
const WIDTH = 160;

let seed = 1;
const random = (n) => (seed = (seed * 48271) % 2147483647) % n;
const graph = (count, upstream) =>
  Array.from({ length: count }, (_, i) => ({ id: `s${i}`, after: upstream(i).map((k) => `s${k}`), rule: '' }));
const below = (n) => [...Array(n).keys()];
const pointsOf = (path) => [...path.matchAll(/([\d.]+) ([\d.]+)/g)].map(([, x, y]) => ({ x: Number(x), y: Number(y) }));
const key = ({ x, y }) => `${x} ${y}`;

function check(vertices, isVertical) {
  const { boxes, segments, width, height } = layOut(vertices, WIDTH, isVertical);
  const crosses = (b, p, q) =>
    Math.max(p.x, q.x) > b.x &&
    Math.min(p.x, q.x) < b.x + WIDTH &&
    Math.max(p.y, q.y) > b.y &&
    Math.min(p.y, q.y) < b.y + BOX_HEIGHT;
  assert.deepEqual(boxes.map((b) => b.id).sort(), vertices.map((v) => v.id).sort());
  for (const b of boxes) {
    assert.ok(b.x >= 0 && b.y >= 0 && b.x + WIDTH <= width && b.y + BOX_HEIGHT <= height);
    assert.deepEqual(
      boxes.filter((other) => crosses(other, b, { x: b.x + WIDTH, y: b.y + BOX_HEIGHT })),
      [b],
    );
  }
  const sourcesAt = new Map();
  for (const { path } of segments) {
    const points = pointsOf(path);
    assert.ok(
      points.slice(1).every((q, i) => !boxes.some((b) => crosses(b, points[i], q))),
      path,
    );
    sourcesAt.set(key(points[0]), [...(sourcesAt.get(key(points[0])) ?? []), key(points.at(-1))]);
  }
  // Follows the lines from each step back to the boxes at which they start.
  const exits = new Map(
    boxes.map((b) => [
      key(isVertical ? { x: b.x + WIDTH / 2, y: b.y + BOX_HEIGHT } : { x: b.x + WIDTH, y: b.y + BOX_HEIGHT / 2 }),
      b.id,
    ]),
  );
  const origins = (at) => (exits.has(at) ? [exits.get(at)] : sourcesAt.get(at).flatMap(origins));
  return new Map(boxes.map((b) => [b.id, b.entry ? origins(key(b.entry)).sort() : []]));
}

const shapes = [
  graph(100, (i) => (i ? [i - 1] : [])),
  graph(52, (i) => (i === 51 ? below(51).slice(1) : i ? [0] : [])),
  graph(40, below),
];
for (let n = 0; n < 200; n++) {
  const vertices = graph(1 + random(25), (i) => below(i).filter(() => random(i) < 2));
  for (const v of vertices) v.rule = ['', '', 'all done', 'any failed'][random(4)];
  shapes.push(n % 2 ? vertices.reverse() : vertices);
}
for (const isVertical of [false, true]) {
  for (const vertices of shapes)
    assert.deepEqual(check(vertices, isVertical), new Map(vertices.map((v) => [v.id, [...v.after].sort()])));
  // A cycle, a step that depends on itself, and an unknown dependency.
  assert.deepEqual(
    [
      ...check(
        graph(3, (i) => [[2], [0, 1], [1, 7]][i]),
        isVertical,
      ).values(),
    ],
    [[], ['s0'], ['s1']],
  );
}
assert.ok(layOut(shapes[0], WIDTH, true).width < 2 * WIDTH, 'a chain is one column');
console.log(`ok: the layout of ${shapes.length} graphs`);
