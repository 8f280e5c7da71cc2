// Tests the options that control where schemas apply: inputDefaults, and convert for the results of a batch.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App } from 'chronos-tasks';
import { capture, run } from 'chronos-tasks/testing';
import { z } from 'zod';
import { withApp } from '../support.mjs';

const HOUR = 3_600_000;
let clock = Date.UTC(2030, 0, 1);
let tasks = 0;
const input = z.object({ id: z.string().default(() => `order-${clock}`), days: z.number().default(1) });

/** Submits two jobs of a new task. Returns the stored fields, the warnings, and the ids in two attempts an hour apart. */
async function observe(t, appOptions, taskOptions, jobOptions, value = {}) {
  const warn = t.mock.method(process, 'emitWarning', () => {});
  const app = new App({ namespaced: false, strict: false, ...appOptions });
  const task = app.task(`task-${++tasks}`, { input, ...taskOptions }, ({ id }) => id);
  const [job] = await capture(app, async () => [await task.submit(value, jobOptions), await task.submitMany([value], jobOptions)]);
  const hours = [];
  for (const submitted = clock; hours.length < 2; ) {
    clock += HOUR;
    hours.push((Number((await run(app, job)).slice('order-'.length)) - submitted) / HOUR);
  }
  warn.mock.restore();
  return { stored: Object.keys(job.task.input), hours, warnings: warn.mock.calls.map((call) => call.arguments[0]) };
}

test('inputDefaults of the task, or else of the app, decides who evaluates the defaults', async (t) => {
  for (const strict of [false, true]) {
    for (const ofApp of [undefined, 'submit', 'worker']) {
      for (const ofTask of [undefined, 'submit', 'worker']) {
        const choice = ofTask ?? ofApp;
        const appOptions = { name: 'shop', namespaced: strict, strict, defaults: { inputDefaults: ofApp } };
        const { stored, hours, warnings } = await observe(t, appOptions, { inputDefaults: ofTask }, { delayMs: HOUR });
        const expected = choice === 'worker' ? [[], [1, 2]] : [strict ? ['id', 'days'] : ['id'], [0, 0]];
        assert.deepEqual([stored, hours, warnings.length], [...expected, choice ? 0 : 1], `${strict} ${ofApp} ${ofTask}`);
      }
    }
  }
});

test('only a generated default in a job with a delay or a start time causes the warning', async (t) => {
  for (const start of [{ delayMs: 1 }, { runAt: new Date(clock) }, { runAtMs: clock }]) {
    for (const { warnings } of [await observe(t, {}, start, {}), await observe(t, {}, {}, start)]) {
      assert.equal(warnings.length, 1);
      assert.match(warnings[0], /task task-\d+ stores the default of the input at id .*inputDefaults to 'worker'.* 'submit'/);
    }
    assert.deepEqual((await observe(t, { strict: true }, {}, start, { id: 'order-1' })).warnings, []);
  }
  for (const start of [{}, { delayMs: 0 }, { delayMs: -1 }]) {
    assert.deepEqual(await observe(t, {}, {}, start), { stored: ['id'], hours: [0, 0], warnings: [] });
  }
});

test('an invalid inputDefaults is rejected', () => {
  assert.throws(() => new App({ namespaced: false, defaults: { inputDefaults: true } }), /inputDefaults of the app must be 'submit' or 'worker'/);
  assert.throws(() => new App({ namespaced: false }).remoteTask('a', { inputDefaults: 'client' }), /inputDefaults of task a must be/);
});

withApp('a submit checks an input whose defaults it leaves to the worker', async ({ app }) => {
  const task = app.remoteTask('unserved', { input, inputDefaults: 'worker', delayMs: HOUR });
  await assert.rejects(task.submit({ days: 'two' }), { code: 'INVALID_ARGUMENT' });
  assert.deepEqual((await (await task.submit({ days: 2 })).info()).spec.task.input, { days: 2 });
});

withApp('results() with convert waits for an unfinished batch', async ({ app }) => {
  const held = await app.client.submitBatch([app.remoteTask('unserved').request(null, { delayMs: HOUR })]);
  await assert.rejects(held.results({ convert: true, timeoutMs: 10 }).next(), { name: 'WaitTimeout' });
});
