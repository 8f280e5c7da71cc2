// A worker whose tasks save checkpoints, for checkpoints.mjs. WORKER has its options. It prints events
// as lines that start with "event".
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Final, Snooze } from 'chronos-tasks';

const app = new App({ namespaced: false });
const say = (...words) => console.log('event', ...words);
const onFailure = (error) => say('onFailure', error.name);
const DATE = { '~standard': { version: 1, validate: (value) => (value instanceof Date ? { value } : { issues: [{ message: 'no date' }] }) } };

async function waitFor(condition) {
  while (!condition()) await sleep(10);
}

app.task('resume', async (_, context) => {
  const { stage, save, failures, saved } = context;
  const attempt = failures === 0 ? 1 : saved + 1; // Unlike context.attempt, this omits the attempts that a busy worker has released.
  const first = await stage('first', () => (say('first'), { attempt, id: 12345678901234567891n }));
  const date = await stage('date', { result: DATE }, () => (say('date'), new Date(attempt)));
  const nothing = await stage('nothing', () => void say('nothing'));
  say('got', JSON.stringify([first.attempt++, String(first.id), date.getTime(), nothing, saved]));
  await save(attempt);
  if (attempt === 1) throw new Error('once');
  if (attempt === 2) throw new Snooze(1);
  throw new Final(`saved ${context.saved}`);
});

app.task('concurrent', async (count, { stage, save }) => {
  await Promise.all(Array.from({ length: count }, (_, i) => stage(`s${i}`, () => sleep(i % 7, i)).then(() => save(i))));
  await save('last');
  throw new Final('done');
});

app.task('invalid', async (_, context) => {
  const { stage, save } = context;
  const nested = (depth) => JSON.parse('['.repeat(depth) + ']'.repeat(depth));
  await save('x'.repeat(65534));
  await save(nested(128));
  await save('\ud800');
  await stage('é'.repeat(64), () => 1);
  await save('kept');
  for (const call of [
    () => save('x'.repeat(65536)),
    () => save(nested(129)),
    () => save(globalThis),
    () => stage('large', () => 'x'.repeat(65536)),
    () => stage('é'.repeat(64), () => say('ran twice')),
    ...['', 'a\0b', 'a\nb', '\ud800', 'é'.repeat(65), 7].map((name) => () => stage(name, () => say('ran with a bad name'))),
  ]) await call().then(() => say('accepted'), (error) => say(error.name, error.message));
  await stage('large', () => context.saved);
  throw new Final('done');
});

/** Runs two stages. The first one lasts until the worker drains. */
app.task('drained', { onFailure, resumable: true }, async (_, context) => {
  await context.stage('a', async () => (say('a'), await waitFor(() => context.draining)));
  try {
    await context.stage('b', () => say('b'));
  } catch (error) {
    say('caught', error.name, error.cause, context.signal.aborted);
    await context.save('skipped').catch(() => undefined);
  }
});

app.task('sibling', (_, { stage }) => Promise.all([
  stage('paid', () => sleep(200).then(() => stage('nested', () => 1))).then(() => stage('further', () => 1)),
  stage('bad', () => Promise.reject(new Error('status 429'))),
]));

/** A nested stage and a concurrent one outlast the drain timeout. */
app.task('overdue', async (_, { stage, signal }) => {
  await stage('create', () => 1);
  try {
    const wait = () => sleep(600_000, 0, { signal });
    await Promise.all([
      stage('outer', () => stage('use', () => (say('use'), wait())).finally(() => say('left'))),
      stage('other', () => wait().finally(() => sleep(100).then(() => say('left')))),
    ]);
  } finally {
    say('destroy');
  }
});

/** Its cleanup takes the given time. */
app.task('releasing', { resumable: true }, async (cleanupMs, context) => {
  try {
    await context.stage('first', () => (say('first'), waitFor(() => context.draining)));
    await context.stage('second', () => 1);
  } finally {
    await sleep(cleanupMs, 0, { ref: false });
    say('released', cleanupMs);
  }
});

/** The second branch reaches its stage after the first one has been interrupted. */
app.task('staggered', { resumable: true }, (_, context) => Promise.all([0, 100].map((delayMs) =>
  (say('waiting'), waitFor(() => context.draining))
    .then(() => sleep(delayMs))
    .then(() => context.stage(`after-${delayMs}`, () => 1))
    .finally(() => sleep(10).then(() => say('released', delayMs))))));

/** One stage fails while the other branch waits for the signal. */
app.task('failing', (_, { stage, signal }) => Promise.all([
  stage('bad', () => Promise.reject(new Final('declined'))),
  stage('good', () => 1).then(() => sleep(600_000, 0, { signal })).finally(() => sleep(200).then(() => say('released'))),
]));

/** Its stage waits for the first of several programs. Its cleanup creates a file. */
app.task('spawning', async ({ detached, file }, { stage }) => {
  try {
    await stage('programs', () => {
      const programs = Array.from({ length: 10 }, () => spawn('sleep', ['600'], { detached, stdio: 'ignore' }));
      say(process.pid, ...programs.map(({ pid }) => pid));
      return Promise.race(programs.map((program) => once(program, 'exit')));
    });
  } finally {
    writeFileSync(file, '');
  }
});

let lock = Promise.resolve();
/** Calls the functions of all jobs one after another, like a shared limiter. */
function exclusive(body) {
  const result = lock.then(body);
  lock = result.catch(() => undefined);
  return result;
}

/** Reaches a stage during a drain, while it holds the lock. */
app.task('locking', { onFailure, resumable: true }, async ({ delayMs }, context) => {
  say('waiting');
  await waitFor(() => context.draining);
  await sleep(delayMs);
  return exclusive(() => context.stage('a', () => 1)).catch((error) => say('caught', error.name, error.cause));
});

app.task('starved', (isFinal, { stage }) => Promise.all([
  stage('consumer', () => new Promise(() => undefined)),
  stage('producer', () => Promise.reject(new (isFinal ? Final : Error)('no input'))),
]));

app.task('unstorable', (way, { stage }) => stage('paid', () => (way === 'circular' ? globalThis : 'x'.repeat(70_000))).catch((cause) => {
  throw way === 'wrapped' ? new Error('the pipeline has failed', { cause }) : way === 'group' ? new AggregateError([cause]) : cause;
}));

app.task('blocking', async (_, context) => {
  if (context.saved) return context.saved;
  say('blocking');
  while (!context.draining);
  await context.save('cursor');
  throw new Snooze(0);
});

app.task('timeout', async (_, { stage, save, signal, attempt, saved }) => {
  await stage('whole', () => attempt);
  if (saved) return [await stage('partial', () => attempt), saved];
  // A save fails once a call of stage() has thrown the stop.
  await stage('partial', () => waitFor(() => signal.aborted).then(() => save('after the stop')));
});

app.task('stale', async (gate, { save, signal, jobId, attempt, fencingToken }) => {
  say('attempt', JSON.stringify({ job_id: jobId, attempt, fencing_token: fencingToken }));
  await waitFor(() => existsSync(gate));
  for (const value of [1, 2]) await save(value).catch((error) => say('caught', error.name, error.cause, signal.aborted));
});

app.task('late', async (gate, { stage, jobId, attempt, fencingToken }) => {
  say('attempt', JSON.stringify({ job_id: jobId, attempt, fencing_token: fencingToken }));
  await waitFor(() => existsSync(gate));
  await stage('late', () => say('started')).catch((error) => say('caught', error.cause));
});

app.task('unawaited', (_, { save, saved, attempt }) => {
  if (saved || attempt > 5) return saved;
  for (const value of [1, 2, 3]) void save(value);
  throw new Snooze(1);
});

app.task('talk', async (gate, { log }) => {
  console.log('printed');
  log('logged é');
  await waitFor(() => existsSync(`${gate}.1`));
  for (let i = 0; i < 3000; i++) log(`${i} ${'é'.repeat(50)}`);
  await waitFor(() => existsSync(`${gate}.2`));
  log('last');
});

await app.run(JSON.parse(process.env.WORKER));
