// The TypeScript application of tests/bench/features/run.py. python_app.py has the same tasks and operations.
//
//     node_app.mjs ADDRESSES worker|caller
//
// The caller reads an operation and its arguments from each line, and prints {} when the operation has finished.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';

import { App } from '../../../sdk/typescript/dist/index.mjs';

const [address, role] = process.argv.slice(2);
const app = new App('ts', { address });
const { client } = app;
const range = (n) => Array.from({ length: n }, (_, i) => i);

const echo = app.task('echo', ({ n }) => n);
const gather = async (n) => (await Promise.all(range(n).map((i) => echo.call({ n: i })))).length;
const batch = (n) => client.submitBatch(range(n).map((i) => echo.request({ n: i })), echo.request({ n }));
const tasks = {
  text: app.task('text', ({ n }) => 'x'.repeat(n)),
  items: app.task('items', ({ n }) => range(n)),
  item: app.task('item', (n) => n),
  count: app.task('count', (_, { inputs }) => inputs.each.length),
  stages: app.task('stages', { resumable: true }, async ({ n }, { stage }) => {
    let done = 0;
    for (const i of range(n)) done = await stage(`stage-${i}`, () => i + 1);
    return done;
  }),
  awaits: app.task('awaits', ({ n }) => gather(n)),
  returns_batch: app.task('returns_batch', ({ n }) => batch(n)),
  returns_child: app.task('returns_child', ({ n, depth = 0 }) => (depth < n ? tasks.returns_child.submit({ n, depth: depth + 1 }) : n)),
};

/** Submits n jobs, and waits for the last one. */
async function submit(n, request) {
  const jobs = n === 1 ? [await client.submit(request(0))] : await client.submitMany(range(n).map(request));
  await jobs.at(-1).result();
}

const operations = {
  tasks: (n) => submit(n, (i) => echo.request({ n: i })),
  commands: (n) => submit(n, () => ({ command: { argv: ['/bin/true'] } })),
  requests: (n, url) => submit(n, () => ({ http: { url } })),
  keys: (n, _, prefix = randomUUID()) => submit(n, (i) => echo.request({ n: i }, { idempotencyKey: `${prefix}-${i}` })),
  gather,
  batch: async (n) => assert.equal(await (await batch(n)).callback.result(), n),
  async sequence(n) {
    for (const i of range(n)) assert.equal(await echo.call({ n: i }), i);
  },
  async call(n, name) {
    const result = await tasks[name].call({ n });
    assert.equal(result.length ?? result, n);
  },
  async trigger(_, name) {
    assert.equal((await (await client.trigger(name)).wait()).state, 'JOB_STATE_COMPLETED');
  },
  async schedules(n, name, hour) {
    const owner = new App(name, { address });
    const task = owner.task('echo', () => {});
    for (const i of range(n)) owner.schedule(`s${i}`, `0 ${hour} 29 2 *`, task.request({ n: i }));
    await owner.syncSchedules();
  },
  async export(n, name) {
    assert.equal((await Array.fromAsync(new App(name, { address }).client.schedules())).length, n);
  },
};

if (role === 'worker') await app.run({ queues: ['ts', 'ts-*'] });
else {
  for await (const line of createInterface(process.stdin)) {
    const [name, n, ...rest] = line.split(' ');
    await operations[name](Number(n), ...rest);
    console.log('{}');
  }
}
