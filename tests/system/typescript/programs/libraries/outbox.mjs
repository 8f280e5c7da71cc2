// An application with an outbox: outbox.mjs NAME COMMAND. It is the counterpart of tests/system/sdk/outbox_app.py.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Outbox, Snooze } from 'chronos-tasks';
import { capture, run } from 'chronos-tasks/testing';
import pg from 'pg';
import copyStreams from 'pg-copy-streams';
import { z } from 'zod';

const [name, command] = process.argv.slice(2);
const app = new App('shop', { defaults: { queue: name } });
const outbox = new Outbox(app, { table: name });
const echo = app.task('echo', { retry: 3 }, ({ value }) => value);
const typed = app.remoteTask('typed', { input: z.object({ value: z.number() }) });
const create = () => new pg.Client();

app.aroundSubmit((requests, next) => {
  for (const request of requests) request.labels = { by: 'middleware' };
  return next();
});

async function store() {
  const { DataSource } = await import('typeorm');
  const client = await pool.connect();
  const request = (value, options) => echo.request({ value }, options);
  await client.query('BEGIN');
  await outbox.submit(client, request('rolled back'));
  await client.query('ROLLBACK; BEGIN');
  const late = outbox.submit(client, request('not awaited'));
  await client.query('ROLLBACK');
  await late;
  await client.query('BEGIN');
  await outbox.submit(client, request('captured'));
  const captured = await capture(app, () => outbox.relayOnce(client));
  assert.deepEqual(captured.map((job) => job.task.input), [{ value: 'captured' }]);
  await outbox.submit(client, { http: { url: 'not a URL' } });
  await assert.rejects(outbox.relayOnce(client), { code: 'INVALID_ARGUMENT' });
  await client.query('ROLLBACK; BEGIN');
  await assert.rejects(outbox.submit(client, request(0), request(0, { queue: '?' })), /spec.queue/);
  await assert.rejects(outbox.submit(client, typed.request({ value: 'text' })), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(outbox.submit(client, request(0, { after: ['#0'] })), /only in submitMany/);
  await assert.rejects(outbox.submit(client, [request(0)]), /each job as an argument/);
  await assert.rejects(outbox.submit(pool, request(0)), /one connection/);
  await assert.rejects(outbox.submit({ raw: () => [] }, request(0)), /with the method query\(text, values\)/);
  const source = await new DataSource({ type: 'postgres', driver: pg }).initialize();
  for (const pooled of [source, source.manager]) await assert.rejects(outbox.submit(pooled, request(0)), /one connection/);
  const rolledBack = source.transaction(async (manager) => {
    await outbox.submit(manager, request('rolled back'));
    await outbox.submit(manager.queryRunner, request('rolled back'));
    assert.equal((await capture(app, () => outbox.relayOnce(manager))).length, 2);
    throw new Error('roll back');
  });
  await assert.rejects(rolledBack, /roll back/);
  await source.destroy();
  assert.throws(() => outbox.relayInWorker(pool), /connection of its own/);
  for (const factory of [() => pool.connect(), () => pool, () => undefined]) {
    let running;
    assert.match(await new Promise((log) => (running = outbox.startRelay(factory, { log }))), /connection of its own/);
    await running.stop();
  }
  await outbox.submit(client);
  await outbox.submit(client, request('a'), request('b', { idempotencyKey: name }));
  await outbox.submit({ query: (text, values) => client.query(text, values) }, request('b', { idempotencyKey: name }));
  await outbox.submit(client, request(["\0 é😀 \\u0000 ' %s :data $1 $data", 2n ** 70n]));
  await client.query('COMMIT');
  client.release();
  await pool.end();
}

const pool = new pg.Pool({ allowExitOnIdle: true });
const write = (client, value) => client.query(`INSERT INTO ${name}_writes VALUES ($1)`, [value]).then(() => null);

async function transaction(body) {
  const client = await pool.connect();
  try {
    await client.query('BEGIN');
    await body(client);
    await client.query('COMMIT');
  } catch (error) {
    await client.query('ROLLBACK');
    throw error;
  } finally {
    client.release();
  }
}

// test_outbox.py describes the cases.
const staged = app.task('staged', { resumable: true, retry: 1 }, async ({ case: kind }, { stage, save, attempt }) => {
  const commit = () => transaction((client) => write(client, kind));
  if (kind === 'inside') return stage('write', commit);
  if (kind === 'concurrent') {
    let fast;
    const hasWritten = new Promise((resolve) => (fast = resolve));
    const saved = hasWritten.then(() => stage('fast', commit));
    return stage('slow', () => transaction((client) => write(client, kind).then(fast).then(() => saved)));
  }
  if (kind === 'callbacks') {
    // One stage opens and releases the only client, whose callbacks then run a transaction of the handler.
    const single = new pg.Pool({ max: 1, allowExitOnIdle: true });
    let acquired;
    const hasClient = new Promise((resolve) => (acquired = resolve));
    const insert = `INSERT INTO ${name}_writes VALUES ('${kind}')`;
    const written = hasClient.then(() => new Promise((resolve) => {
      single.connect((_, client) => client.query('BEGIN', () => client.query(insert, () => resolve(client))));
    }));
    await stage('release', async () => {
      const client = await single.connect();
      acquired();
      await new Promise(setImmediate);
      client.release();
      await written;
    });
    return written.then((client) => client.query('COMMIT').then(() => client.release()));
  }
  if (kind === 'branch') {
    await commit();
    let saved;
    await transaction((client) => write(client, kind).then(() => void (saved = save(1))));
    return saved;
  }
  return transaction(async (client) => {
    if (kind.startsWith('lock')) await client.query(`SELECT FROM ${name}_writes FOR UPDATE`);
    if (kind === 'restricted') await client.query('SET LOCAL ROLE restricted');
    if (kind === 'aborted') await client.query('SELECT 1 / 0').catch(() => undefined);
    if (['reading', 'locking', 'restricted'].includes(kind)) await stage('read', () => client.query('SELECT pg_advisory_xact_lock(1)').then(() => null));
    if (kind === 'around') await stage('write', () => write(client, kind));
    else if (kind === 'hidden' || kind === 'locked_change') await stage('write', () => client.query(`WITH w AS (INSERT INTO ${name}_writes VALUES ('${kind}')) SELECT`).then(() => null));
    else await (kind === 'cursor' ? write(client, kind) : Promise.resolve()).then(() => save(1));
    if (kind === 'restricted') await client.query('SELECT 1'); // The check must not have aborted the transaction.
    if (attempt === 1) throw new Snooze(0); // Like a deployment, this rolls the transaction back.
  });
});

// A task that is not resumable is checked too.
app.task('streaming', { retry: 1 }, async ({ case: kind }, { save }) => {
  async function* rows() {
    yield `${kind}\n`;
    await save(1);
  }
  const client = create();
  await client.connect();
  try {
    if (kind !== 'copy') await client.query('BEGIN; SELECT 1');
    if (kind === 'changed_stream') await write(client, kind);
    if (kind.startsWith('copy')) await pipeline(rows, client.query(copyStreams.from(`COPY ${name}_writes FROM STDIN`)));
    else for await (const _ of client.query(copyStreams.to('COPY (SELECT generate_series(1, 100000)) TO STDOUT'))) await save(1);
    await client.query('COMMIT');
  } finally {
    await client.end();
  }
});

// test_outbox.py describes the cases. Each has a stage, which fails so that the next attempt repeats it.
app.task('store_rows', async ({ cases }, job) => {
  const [client, unsaved] = [create(), new Error('the stage is not saved')];
  await client.connect();
  for (const [kind, attempts] of Object.entries(cases)) {
    await assert.rejects(job.stage(kind, async () => {
      for (const letters of attempts[job.attempt - 1]) {
        await client.query('BEGIN');
        await outbox.submit(client, ...[...letters.replace('!', '')].map((letter) => echo.request({ value: `${kind} ${letter}` })));
        await client.query(letters.endsWith('!') ? 'ROLLBACK' : 'COMMIT');
      }
      throw unsaved;
    }), unsaved);
  }
  await client.end();
  while (job.attempt === 1) {
    if (job.draining) throw new Snooze(0);
    await sleep(20);
  }
});

async function stages() {
  const warning = once(process, 'warning');
  await run(app, staged.request({ case: 'around' }), { attempt: 2 });
  assert.match((await warning)[0].message, /cannot save the stage "write"/);
}

async function produce() {
  const client = create();
  await client.connect();
  for (let number = 0; ; number++) {
    const values = Array.from({ length: 5 }, () => `${number % 4 === 3 ? 'lost' : 'kept'}-${randomUUID()}`);
    await client.query('BEGIN');
    await outbox.submit(client, ...values.map((value) => echo.request({ value })));
    await client.query('SELECT add_orders($1)', [values.join()]);
    await client.query(number % 4 === 3 ? 'ROLLBACK' : 'COMMIT');
  }
}

function relay() {
  const running = outbox.startRelay(async () => create());
  process.once('SIGTERM', () => running.stop());
}

function worker() {
  outbox.relayInWorker(create);
  return app.run({ queues: [name], isolate: true });
}

const stageWorker = () => app.run({ queues: [`${name}_stages`], isolate: false });

await { store, produce, relay, worker, stages, stage_worker: stageWorker }[command]();
