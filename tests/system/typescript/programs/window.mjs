// Tests the prefetch window with a simulated clock. The package does not export it, so this compiles its source.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';

const { transformSync } = createRequire(`${process.env.SDK}/`)('esbuild');
const { code } = transformSync(readFileSync(`${process.env.SDK}/src/worker/window.ts`, 'utf8'), { loader: 'ts' });
const { Window } = await import(`data:text/javascript,${encodeURIComponent(code)}`);

/** Returns the limit on the wait of a prefetched job after each tick of 50 ms. */
function limits(prefetchMs, completions) {
  const window = new Window(2, 1024, prefetchMs);
  return completions.map((count) => {
    for (let i = 0; i < count; i++) window.finished(0);
    window.tick(50);
    return window.busyMs;
  });
}

test('prefetchMs extends the wait of a prefetched job only while handlers finish', () => {
  assert.deepEqual(limits(250, [9, 0, 1, 0, 0, 0, 1]), [750, 750, 750, 750, 100, 100, 750]);
  assert.deepEqual(limits(30, [9, 0, 0, 1]), [100, 100, 100, 100]);
});

/** Runs a backlog of jobs with a fixed duration in steps of 1 ms. Returns the share of busy handlers, and the jobs' waits. */
function simulate({ concurrency, durationMs, roundTripMs }) {
  const window = new Window(concurrency, 10_000, 30);
  const [waiting, waits] = [[], []];
  let [running, unreported, busy, response] = [[], 0, 0, undefined];
  for (let now = 0; now < 6000; now++) {
    const continuing = running.filter((end) => end > now);
    for (let i = continuing.length; i < running.length; i++, unreported++) window.finished(durationMs);
    running = continuing;
    if (response?.at === now) {
      const unfinished = running.length + waiting.length;
      const count = Math.max(response.slots - unfinished - unreported, 0);
      window.measure(roundTripMs);
      waiting.push(...Array(count).fill(now));
      if (count > 0) window.filled(unfinished, unfinished + count + unreported, response.slots);
      response = undefined;
    }
    while (running.length < concurrency && waiting.length > 0) {
      running.push(now + durationMs);
      waits.push(now - waiting.shift());
    }
    if (!response) [response, unreported] = [{ at: now + roundTripMs, slots: window.slots }, 0];
    if (now % 50 === 49) window.tick(50);
    if (now >= 3000) busy += running.length / concurrency / 3000;
  }
  return { busy, longestMs: Math.max(...waits), window };
}

test('short handlers stay busy with any round trip, and no job waits long enough to be released', () => {
  for (const roundTripMs of [1, 5, 25, 60]) {
    for (const durationMs of [1, 4, 20]) {
      const { busy, longestMs, window } = simulate({ concurrency: 10, durationMs, roundTripMs });
      assert.ok(busy > 0.95 && longestMs < window.busyMs, JSON.stringify({ roundTripMs, durationMs, busy, longestMs }));
    }
  }
});

test('a slow cluster does not make a worker prefetch more long jobs', () => {
  for (const durationMs of [100, 700]) {
    const [fast, slow] = [1, 40].map((roundTripMs) => simulate({ concurrency: 10, durationMs, roundTripMs }).window.slots);
    assert.ok(slow <= Math.max(fast, 14), `${slow} slots instead of ${fast}`);
  }
});
