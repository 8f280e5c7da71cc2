// Tests the SDK with the real Zod, Sentry and OpenTelemetry. A local server collects the events and the spans.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe } from 'node:test';
import { createGunzip } from 'node:zlib';
import { Client } from 'chronos-tasks';
import { run } from 'chronos-tasks/testing';
import { z } from 'zod';
import { withApp } from '../support.mjs';

const TRACE_ID = '0af7651916cd43dd8448eb211c80319c';

withApp('a schema receives exact integers and only real dates', async ({ app, task }) => {
  const pass = (name, input, value) => run(app, task(name, (x) => x, { input, result: input }).request(value));
  const ids = [7n, 1234567890123456789n, 1234567890123456800n];
  assert.deepEqual(await pass('ids', z.array(z.bigint()), ids), ids);
  assert.deepEqual(await pass('coerced', z.array(z.coerce.bigint()), ids), ids);
  assert.deepEqual(await pass('numbers', z.array(z.number()), [1, 2 ** 60]), [1, 2 ** 60]);
  await assert.rejects(pass('rounded', z.number(), 2n ** 53n + 1n), /expected number/i);
  await assert.rejects(pass('impossible', z.date(), '2026-02-30T10:00:00Z'), /expected date/i);
  assert.deepEqual(await pass('leap', z.date(), '2028-02-29T23:00:00-05:00'), new Date('2028-03-01T04:00:00Z'));
});

/** Runs the jobs of monitored.mjs, stops the worker, and returns the jobs' ids and the JSON lines that it has sent. */
async function monitor({ app, remote, launch }, LIBRARY, isolate) {
  const lines = [];
  const server = createServer(async (request, response) => {
    const body = await text(request.headers['content-encoding'] ? request.pipe(createGunzip()) : request);
    lines.push(...body.split('\n').filter(Boolean).map((line) => JSON.parse(line)));
    response.end('{}');
  }).listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  const COLLECTOR = `http://127.0.0.1:${server.address().port}`;
  const worker = launch(['libraries/monitored.mjs'], { isolate, concurrency: 1 }, { LIBRARY, COLLECTOR });
  const parent = await remote('parent').submit(null, { traceparent: `00-${TRACE_ID}-b7ad6b7169203331-01` });
  const ids = { parent: parent.id, fail: (await app.client.job(await parent.result()).wait()).id };
  for (const [task, options] of [['snooze'], ['hang', { runTimeoutMs: 50, killGraceMs: 50 }], ...(isolate ? [['crash']] : [])]) {
    ids[task] = (await (await remote(task).submit(null, options)).wait()).id;
  }
  worker.child.kill();
  assert.equal(await worker.exit, 0);
  return { ids, lines };
}

describe('libraries', { concurrency: 2 }, () => {
  withApp('a schema converts the input and the result', async ({ app, queue, task, start }) => {
    const input = z.object({ at: z.date(), text: z.string(), list: z.array(z.union([z.number(), z.object({ at: z.date() })])) });
    const describeInput = ({ at, text, list }) => ({ next: new Date(at.getTime() + list[0].at.getTime()), type: typeof text });
    const add = task('add', describeInput, { input, result: z.object({ next: z.date(), type: z.string() }) });
    const wrong = task('wrong', () => 'text', { input: z.void(), result: z.number(), retry: 3 });
    const value = { at: new Date(1000), text: new Date().toJSON(), list: [{ at: new Date(5) }] };
    start();
    const job = await add.submit(value);
    for (const result of [await add.call(value), await job.result(), await run(app, add.request(value))]) {
      assert.deepEqual(result, { next: new Date(1005), type: 'string' });
    }
    await assert.rejects(add.submit({ ...value, at: 'soon' }), { code: 'INVALID_ARGUMENT', message: /invalid: at: / });
    const { results } = await add.submitMany([{}, value]).catch((error) => error);
    assert.deepEqual(results.map(({ code }) => code), ['INVALID_ARGUMENT', undefined]);
    // Another program does not know the schema.
    const foreign = await new Client().submit({ task: { name: 'add', input: {} }, queue, retry: 3 });
    for (const [each, message] of [[foreign, /input is invalid: at: /], [await wrong.submit(), /result is invalid/]]) {
      await assert.rejects(each.result(), (error) => message.test(error.message) && error.job.attempt === 1);
    }
  });

  withApp('dates survive in unions and in schemas with a fallback', async ({ app, task }) => {
    const [at, text] = [new Date(0), new Date(0).toJSON()];
    const mixed = z.object({ at: z.date(), text: z.string() });
    const cases = [
      [z.date().catch(new Date(5)), at],
      [z.object({ a: z.date(), b: z.date().nullable().catch(null), c: z.string().catch('') }), { a: at, b: at, c: text }],
      [z.array(mixed.nullable().catch(null)), [{ at, text }, { at, text }]],
      [z.union([mixed, z.number()]), { at, text }],
      [z.array(z.union([mixed, z.number()])), [1, ...Array(9).fill({ at, text })]],
      [z.string().transform((value) => value.slice(0, 4)), text, '1970'],
      [z.preprocess((value) => value.slice(0, 4), z.string()), text, '1970'],
      [z.object({}), { at }, {}],
    ];
    for (const [i, [input, given, expected = given]] of cases.entries()) {
      let received;
      await run(app, task(`case${i}`, (value) => void (received = value), { input }).request(given));
      assert.deepEqual(received, expected);
    }
  });

  for (const isolate of [false, true]) {
    withApp(`Sentry has one event for each failure, with isolate: ${isolate}`, async (world) => {
      const { ids, lines } = await monitor(world, 'sentry', isolate);
      const events = lines.filter((line) => line.exception).map(({ tags, exception }) => (
        [tags['chronos.task'], tags['chronos.job_id'], exception.values[0].value]));
      assert.deepEqual(events.sort(), [
        ...(isolate ? [['crash', ids.crash, "the handler's process was killed by SIGKILL"]] : []),
        ['fail', ids.fail, 'boom'], ['hang', ids.hang, 'the task exceeded its time limit']]);
      assert.match(JSON.stringify(lines), /"function":"explode"/);
    });

    withApp(`OpenTelemetry has a span for each attempt and submit, with isolate: ${isolate}`, async (world) => {
      const { ids, lines } = await monitor(world, 'opentelemetry', isolate);
      assert.deepEqual(lines.map(({ name, status }) => `${name} ${status}`).sort(), [...(isolate ? ['process crash 2'] : []),
        'process fail 2', 'process hang 2', 'process parent 0', 'process snooze 0', 'process snooze 0', 'send fail 0']);
      const [parent, send, child] = ['process parent', 'send fail', 'process fail'].map((name) => (
        lines.find((span) => span.name === name)));
      assert.deepEqual([parent.parent, send.parent, child.parent], ['b7ad6b7169203331', parent.spanId, send.spanId]);
      assert.deepEqual([child.traceId, send.kind, child.kind, child['messaging.message.id']], [TRACE_ID, 3, 4, ids.fail]);
    });
  }
});
