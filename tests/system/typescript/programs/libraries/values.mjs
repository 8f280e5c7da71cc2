// Tests that a value arrives equal on every path, or that its submit fails. The schemas and values are generated from a
// seed. Set SEED and COUNT to try others.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mock, test } from 'node:test';
import { inspect } from 'node:util';
import { App } from 'chronos-tasks';
import { capture, eager, run } from 'chronos-tasks/testing';
import { z } from 'zod';
import { until, withApp } from '../support.mjs';

let state = Number(process.env.SEED ?? 1);
const below = (n) => Math.floor(((state = (state * 48271) % 2147483647) / 2147483647) * n);
const pick = (choices) => choices[below(choices.length)];
const date = () => new Date(below(2e9) * 1000 + below(1000));

/** A type is a schema, a function that makes one of its values, and whether JSON cannot confuse its values. */
const type = (schema, make, isClear = true) => ({ schema, make, isClear });
const LEAVES = [
  type(z.string(), () => pick(['', 'é"\\', '7', date().toJSON()])),
  type(z.number(), () => pick([0, -1.5, 0.1 + 0.2, 7, 2 ** 60])),
  type(z.bigint(), () => pick([7n, -(2n ** 63n), 1234567890123456800n, 10n ** 30n])),
  type(z.boolean(), () => below(2) === 0),
  type(z.enum(['a', 'b']), () => pick(['a', 'b'])),
  type(z.date(), date),
  type(z.coerce.date(), date),
];
const many = (make) => Array.from({ length: below(3) }, make);

function objectType(depth, fixed = {}) {
  const fields = Object.entries(fixed);
  for (const name of ['at', 'snake_case', 'when'].filter(() => below(3) > 0)) {
    const { schema, make, isClear } = anyType(depth + 1);
    const [value, sometimes] = [make(), () => (below(2) ? make() : undefined)];
    const kinds = [[schema, make], [schema.optional(), sometimes], [schema.prefault(() => value), sometimes]];
    fields.push([name, type(...pick(kinds), isClear)]);
  }
  const each = (get) => Object.fromEntries(fields.map(([name, field]) => [name, get(field)]).filter(([, x]) => x !== undefined));
  return type(z.object(each(({ schema }) => schema)), () => each(({ make }) => make()), fields.every(([, x]) => x.isClear));
}

function anyType(depth) {
  if (depth >= 3 || below(4) < depth) return pick(LEAVES);
  const [a, b] = [anyType(depth + 1), anyType(depth + 1)];
  const union = (members, combine, isClear) => type(combine(members.map(({ schema }) => schema)), () => pick(members).make(), isClear);
  return pick([
    () => objectType(depth),
    () => objectType(depth),
    () => type(z.array(a.schema), () => many(a.make), a.isClear),
    () => type(z.tuple([a.schema, b.schema]), () => [a.make(), b.make()], a.isClear && b.isClear),
    () => type(z.record(z.string(), a.schema), () => ({ ...many(a.make) }), a.isClear),
    () => type(a.schema.nullable(), () => (below(3) ? a.make() : null), a.isClear),
    () => union([a, b], z.union, false),
    () => union([objectType(depth), objectType(depth)], z.union, false),
    () => {
      const members = ['x', 'y'].map((kind) => objectType(depth, { kind: type(z.literal(kind), () => kind) }));
      return union(members, (all) => z.discriminatedUnion('kind', all), members.every(({ isClear }) => isClear));
    },
  ])();
}

/** Declares the tasks for one generated value. `seen` collects what they receive, by path. */
function declare(app, id, queue) {
  const { schema, make, isClear } = anyType(0);
  const given = make();
  const [expected, seen] = [schema.parse(given), {}];
  // The jobs of `echo` run one after another. `context.attempt` also counts releases by a busy worker.
  let calls = 0;
  const echo = app.task(`echo${id}`, { input: schema, result: schema, queue, retry: { times: 1, delayMs: 1 } }, (input, context) => {
    const call = (calls++ % 2) + 1;
    seen[`${context.step ? 'item' : 'attempt'} ${call}`] = input;
    if (call === 1) throw new Error('again');
    return given;
  });
  const list = app.task(`list${id}`, { result: z.array(schema), queue }, () => [given]);
  const next = app.task(`next${id}`, { queue }, async (path, { inputs }) => {
    const [input] = Object.values(inputs);
    if (path === 'batch') for await (seen.batch of app.client.batch().results());
    else seen[path] = path === 'each' ? input[0] : input;
  });
  const accepts = () => capture(app, () => echo.submit(given)).then(() => true, (error) => {
    assert.ok(!isClear && error.code === 'INVALID_ARGUMENT', `${error.message}: ${inspect(given, { depth: 9 })}`);
    return false;
  });
  async function check(hasCluster) {
    const job = await echo.submit(given);
    seen.result = await job.result();
    await next.call('upstream', { after: [job.id] });
    await (await app.client.submitBatch([echo.request(given)], next.request('batch'))).callback.result();
    if (hasCluster) {
      await app.client.schedule(`${queue}-${id}`, '@manual', [{ name: 'list', job: list.request() },
        { name: 'items', forEach: 'list', job: echo.forItem() }, { name: 'next', after: ['items'], job: next.request('each') }]);
      const first = await app.client.trigger(`${queue}-${id}`);
      await first.wait();
      assert.deepEqual(seen.each, expected);
      delete seen.each;
      await (await first.rerun({ from: ['next'] })).wait();
    }
    const paths = ['attempt 1', 'attempt 2', 'result', 'upstream', 'batch', ...(hasCluster ? ['item 1', 'item 2', 'each'] : [])];
    assert.deepEqual(seen, Object.fromEntries(paths.map((path) => [path, expected])));
  }
  return { accepts, check };
}

test('generated values arrive equal without a cluster, and only ambiguous ones are rejected', async () => {
  const count = Number(process.env.COUNT ?? 100);
  let accepted = 0;
  for (let id = 0; id < count; id++) {
    const app = new App({ namespaced: false });
    const { accepts, check } = declare(app, id);
    if (await accepts()) await eager(app, () => (accepted++, check(false)));
  }
  assert.ok(accepted > 0.9 * count, `${accepted} of ${count} values were accepted`);
});

withApp('generated values arrive equal through a cluster', async ({ queue }) => {
  const [app, cases] = [new App({ namespaced: false }), []];
  for (let id = 0; id < 20; id++) {
    const each = declare(app, id, queue);
    if (await each.accepts()) cases.push(each);
  }
  const worker = app.start({ queues: [queue], log: () => {} });
  await Promise.all(cases.map(({ check }) => check(true))).finally(() => worker.stop());
});

withApp('without strict, upstream results are plain JSON unless the reader asks', async ({ app, task, start }) => {
  const [at, text] = [new Date(0), new Date(0).toJSON()];
  const [date, plain] = [task('date', () => at, { result: z.date() }), task('plain', () => at)];
  const read = task('read', (_, { inputs }) => Object.values(inputs).map((value) => typeof value));
  start();
  assert.deepEqual(await read.call(null, { after: [(await date.submit()).id] }), ['string']);
  const batch = await app.client.submitBatch(Array(20).fill([date.request(), plain.request()]).flat());
  const resultsOf = async (options, all = []) => {
    for await (const result of batch.results(options)) all.push(result);
    return all;
  };
  assert.deepEqual(await resultsOf(), Array(40).fill(text));
  const reads = mock.method(app.client, 'info');
  assert.deepEqual(await resultsOf({ convert: true }), Array(20).fill([at, text]).flat());
  assert.ok(reads.mock.callCount() <= 3, `${reads.mock.callCount()} jobs were read one by one`);
}, { strict: false });

/** Returns what two attempts of one job receive. */
async function attempts(input, value, options) {
  const [app, seen] = [new App({ namespaced: false, strict: false, ...options }), []];
  const task = app.task('task', { input }, (received) => void seen.push(received));
  const [job] = await capture(app, () => task.submit(value));
  for (const attempt of [1, 2]) await run(app, job, { attempt });
  return { seen, sent: job.task.input };
}

test('generated defaults are sent, and constant ones and transformations are not', async () => {
  const input = z.object({ key: z.string().default(randomUUID), at: z.date().default(() => new Date()), days: z.number().default(1) });
  const { seen, sent } = await attempts(z.array(input), [{}, { key: 'k' }]);
  assert.deepEqual([seen[0], sent.map(Object.keys)], [seen[1], [['key', 'at'], ['key', 'at']]]);
  assert.equal((await attempts(input, {}, { strict: true })).sent.days, 1);
  const derived = z.object({ ms: z.number() }).transform(({ ms }) => ({ at: new Date(ms) }));
  assert.deepEqual(await attempts(derived, { ms: 5 }), { seen: Array(2).fill({ at: new Date(5) }), sent: { ms: 5 } });
  const warnings = [];
  process.on('warning', ({ message }) => warnings.push(message));
  assert.deepEqual((await attempts(z.object({}).transform(() => ({ id: randomUUID() })), {})).sent, {});
  await new Promise(setImmediate);
  assert.match(warnings.join(), /makes another value of the input at id each time/);
});

test('a value that would change causes a warning, and is rejected with strict', async () => {
  const at = new Date(0);
  const [later, now] = [z.object({ order: z.number(), at: z.date() }), z.object({ order: z.number() })];
  assert.deepEqual((await attempts(z.union([later, now]), { order: 1, at })).seen[0], { order: 1, at });
  const ambiguous = z.object({ at: z.union([z.string(), z.date()]) });
  const warning = once(process, 'warning');
  assert.deepEqual((await attempts(ambiguous, { at })).seen[0], { at: at.toJSON() });
  assert.match((await warning)[0].message, /would arrive changed at at/);
  assert.equal((await attempts(z.number().nullable(), NaN)).seen[0], null);
  await assert.rejects(attempts(ambiguous, { at }, { strict: true }), /would arrive changed at at/);
  await assert.rejects(attempts(z.array(z.string().nullish()), [undefined], { strict: true }), /would arrive changed at 0/);
  await assert.rejects(attempts(z.number().nullable(), NaN, { strict: true }), /has NaN/);
  const untyped = z.object({ meta: z.unknown() });
  assert.deepEqual((await attempts(untyped, { meta: [at] })).seen[0], { meta: [at.toJSON()] });
  await assert.rejects(attempts(untyped, { meta: [at] }, { strict: true }), /would arrive changed at meta.0/);
  await assert.rejects(attempts(undefined, { a: [at] }, { strict: true }), /has an instance of Date at a.0/);
  const app = new App({ namespaced: false });
  await assert.rejects(run(app, app.task('date', () => at).request()), /the result has an instance of Date/);
});

withApp('an input from a newer program is deferred, and with strict every other invalid input is retried', async ({ queue, remote }) => {
  const input = z.strictObject({ size: z.enum(['small']), by: z.discriminatedUnion('kind', [z.object({ kind: z.literal('air') })]) });
  const valid = { size: 'small', by: { kind: 'air' } };
  const values = [{ ...valid, size: 'large' }, { ...valid, note: '' }, { ...valid, by: { kind: 'sea' } }, { ...valid, by: 7 }, {}];
  for (const [strict, expected] of [[false, [1, 1]], [true, [2, 2]]]) {
    const app = new App({ namespaced: false, strict });
    app.task('ship', { input }, () => {});
    const worker = app.start({ queues: [queue], log: () => {} });
    const jobs = await remote('ship', { retry: { times: 1, delayMs: 1 } }).submitMany(values);
    const firstEnd = async (job) => {
      await until(async () => (await job.info()).earlierAttempts.length > 0);
      return (await job.cancel()).earlierAttempts[0].end;
    };
    const outcomes = jobs.map((job, i) => (i < 3 ? firstEnd(job) : job.wait().then(({ attempt }) => attempt)));
    assert.deepEqual(await Promise.all(outcomes).finally(() => worker.stop()), [...Array(3).fill('ATTEMPT_END_SNOOZED'), ...expected]);
  }
});

test('with strict, a field that the schema would drop is an error, unlike one that it transforms', async () => {
  const app = new App({ namespaced: false });
  const item = z.object({ n: z.number(), flag: z.unknown() }).transform(({ n, flag }) => [n, Boolean(flag)]);
  const input = z.object({ items: z.array(item), id: z.string().default(randomUUID) });
  const pay = app.task('pay', { input }, ({ items }) => items);
  const receive = (value) => run(app, { task: { name: 'pay', input: value } });
  assert.deepEqual(await receive({ items: [{ n: 1, flag: 'yes' }] }), [[1, true]]);
  await assert.rejects(receive({ items: [], dryRun: true }), /unknown field at dryRun/);
  await assert.rejects(receive({ items: [{ n: 1, flag: 1 }, { n: 1, flag: 1, dryRun: true }] }), /unknown field at items.1.dryRun/);
  await assert.rejects(capture(app, () => pay.submit({ items: [], dryRun: true })), /unknown field at dryRun/);
});

withApp('a submit with a generated default can be repeated', async ({ app, queue, task, start }) => {
  const input = z.object({ n: z.number(), key: z.string().default(randomUUID) });
  const charge = task('charge', () => 1, { input });
  const ids = async (n) => [await charge.submit({ n }, { idempotencyKey: queue }),
    ...(await charge.submitMany([{ n }, { n }], { idempotencyKey: queue }))].map(({ id }) => id);
  assert.deepEqual(await ids(1), await ids(1));
  await assert.rejects(ids(2), { code: 'ALREADY_EXISTS' });
  const plan = task('plan', async (_, { isLastAttempt }) => {
    const { existing } = await app.client.submitBatch([charge.request({ n: 1 })]);
    return isLastAttempt ? existing : JSON.parse('{');
  }, { retry: { times: 1, delayMs: 1 } });
  start();
  assert.equal(await plan.call(), true);
  await assert.rejects(app.client.schedule(queue, '@manual', charge.request({})), /the input is invalid: n/);
  assert.deepEqual((await app.client.schedule(queue, '@manual', charge.request({ n: 1 }))).spec.job.task.input, { n: 1 });
});
