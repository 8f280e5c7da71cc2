/* Tests src/workflows/time_scale.ts on seeded random runs.
 *
 * Goal: the axis keeps the order of times, its labels match its bars, and no wait squeezes the attempts out of sight. */
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';

const bundle = buildSync({
  entryPoints: [fileURLToPath(new URL('../src/workflows/time_scale.ts', import.meta.url))],
  format: 'esm',
  write: false,
});
const { scaleOf } = await import(`data:text/javascript,${encodeURIComponent(bundle.outputFiles[0].text)}`);
const DAY_MS = 86400000;

let seed = 1;
const random = (n) => (seed = (seed * 48271) % 2147483647) % n;

for (let round = 0; round < 500; round++) {
  const whole = { from: 1e12, to: 1e12 + 1 + random([10, 60000, 20 * DAY_MS][round % 3]) };
  const busy = Array.from({ length: random(6) }, () => {
    const from = whole.from + random(whole.to - whole.from) * random(2);
    return { from, to: Math.min(whole.to, from + random(5000)) };
  });
  const { shortened, positionOf, timeAt } = scaleOf(whole, busy);
  const times = [whole, ...busy].flatMap((p) => [p.from, p.to]).sort((a, b) => a - b);
  assert.deepEqual([positionOf(whole.from), positionOf(whole.to)], [0, 1]);
  for (const [i, ms] of times.entries()) {
    assert.ok(i === 0 || ms === times[i - 1] || positionOf(ms) > positionOf(times[i - 1]), `order in round ${round}`);
    assert.ok(Math.abs(timeAt(positionOf(ms)) - ms) < 1, `inverse in round ${round}`);
  }
  for (const cut of shortened)
    assert.ok(
      busy.every((p) => p.to <= cut.from || p.from >= cut.to),
      `a busy period in round ${round}`,
    );
}

// Two steps of 3 seconds surround an approval of 3 days.
const whole = { from: 0, to: 3 * DAY_MS + 6000 };
const approval = { from: 3000, to: whole.to - 3000 };
const { shortened, positionOf } = scaleOf(whole, [
  { from: 0, to: approval.from },
  { from: approval.to, to: whole.to },
]);
assert.deepEqual([shortened, positionOf(approval.from), positionOf(approval.to)], [[approval], 3 / 8, 5 / 8]);
assert.deepEqual(scaleOf(whole, []).shortened, []);
