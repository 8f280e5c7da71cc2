// A shop's tasks, wrappers and tests, as written for the TypeScript SDK of release 0.8.0. This file is frozen.
import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import { App, CheckpointError, ChronosError, Client, Final } from 'chronos-tasks';
import type { ApprovalInfo, ApprovalResult, ApproveOptions, AppOptions, Batch, Checkpoint, Handler, Job } from 'chronos-tasks';
import type { RejectOptions, ResumeOptions, Run, Schema, StageOptions, TaskContext, TaskHandler } from 'chronos-tasks';
import type { Task, TaskOptions, Worker, WorkerOptions } from 'chronos-tasks';
import { capture, eager, Interrupted, lifespan, run } from 'chronos-tasks/testing';
import type { EagerOptions, RunOptions } from 'chronos-tasks/testing';

const name = 'typescript-0-8';
const wait = { timeoutMs: 120_000 };
const events: string[] = [];

class AuditedClient extends Client {
  override async *approvals(filter?: { schedule?: string | undefined }): AsyncGenerator<ApprovalInfo, void, undefined> {
    events.push('approvals');
    yield* super.approvals(filter);
  }
}

// The package exports only the types of runs, jobs and batches, so these classes wrap them.
class AuditedRun implements Pick<Run, 'approve' | 'reject'> {
  constructor(private readonly inner: Run) {}

  approve(step?: string, options?: ApproveOptions): Promise<ApprovalInfo> {
    return this.inner.approve(step, { ...options, reason: `audited: ${options?.reason ?? ''}` });
  }

  reject(step?: string, options?: RejectOptions): Promise<ApprovalInfo> {
    return this.inner.reject(step, options);
  }
}

class AuditedJob<Result> implements Pick<Job<Result>, 'retry'> {
  constructor(private readonly inner: Job<Result>) {}

  retry(options?: ResumeOptions): Promise<Job<Result>> {
    return this.inner.retry(options);
  }
}

class AuditedBatch implements Pick<Batch, 'reopen'> {
  constructor(private readonly inner: Batch) {}

  reopen(options?: ResumeOptions): Promise<Batch> {
    return this.inner.reopen(options);
  }
}

class ShopApp extends App {
  constructor(options: AppOptions) {
    super({ edition: 2, ...options });
  }

  override task<Input = void, Result = unknown>(name: string, handler: TaskHandler<Input, Result>): Task<Input, Result>;
  override task<Input = void, Result = unknown, Given = Input>(
    name: string, options: TaskOptions<Input, Result, Given>, handler: TaskHandler<Input, Result>): Task<Given, Result>;
  override task(name: string, ...rest: [TaskHandler<never, unknown>] | [TaskOptions, TaskHandler<never, unknown>]): unknown {
    return rest.length === 1 ? super.task(name, rest[0]) : super.task(name, rest[0] as TaskOptions<never>, rest[1]);
  }
}

const app = new ShopApp({ name, callTimeoutMs: 120_000 });

const day: Schema<Date, Date> = { '~standard': { version: 1, validate: (value) => ({ value: new Date(value as Date) }) } };
const asDay: StageOptions<Date> = { result: day, throwOnReturn: false };
const book: TaskHandler<number, string> = async (total, { stage, save }) => {
  const quoted: Date = await stage('quote', asDay, () => {
    events.push('ask');
    return new Date('2027-01-02');
  });
  await save(total);
  return stage('book', async () => `${total} in ${quoted.getUTCFullYear()}`);
};
const order = app.task('order', book);

const lockedOrder = app.task('lockedOrder', async (_: void, { stage }) => {
  try {
    for (const step of ['a', 'b']) await stage(step, { throwOnReturn: true }, () => step);
  } finally {
    events.push('unlock');
  }
});
const count = app.task('count', async (limit: number, context) => {
  for (let done = Number(context.saved ?? 0); done < limit; done++) await context.save(done + 1);
  return context.draining;
});
const flaky = app.task('flaky', async (_: void, { saved, save, stage }) => {
  if (saved !== null) return 'resumed';
  await stage('first', () => 1);
  await save({ row: 5 });
  throw new Final('not yet');
});
const hoard = app.task('hoard', (_: void, { save }) => save('x'.repeat(100_000)));
const covered: Handler<void, number[]> = (_, { lastCompletedTickMs, tickMs }) => [lastCompletedTickMs ?? -1, tickMs];
const period = app.task('period', covered);
const deploy = app.task('deploy', (_: void, { inputs }) => {
  const { approver, reason, value } = inputs['gate'] as ApprovalResult<{ version: number }>;
  return `${value?.version ?? 0} (${reason}, ${approver !== ''})`;
});
app.schedule('release', '@manual', [
  { name: 'gate', job: { approval: { prompt: 'Deploy?', timeoutMs: 3_600_000, notifyTo: ['none'] } } },
  { name: 'deploy', job: deploy.request(), after: ['gate'] },
]);

test('edition 2 is namespaced and strict', async () => {
  const [sent] = await capture(app, () => order.submit(1, { keepMs: 60_000 }));
  assert.deepEqual([order.name, sent?.queue, sent?.keepMs], [`${name}:order`, name, 60_000]);
  await assert.rejects(capture(app, () => order.submit(NaN)));
  assert.throws(() => new App({ edition: 0 }), RangeError);
  const plain = new App({ edition: 2, namespaced: false, strict: false, trackLeftovers: true, abortOnFailure: false });
  assert.equal(plain.task('t', () => {}).name, 't');
});

test('edition 2 aborts the signal after a failure', async () => {
  const other = new App({ name: 'other', edition: 2 });
  const signals: AbortSignal[] = [];
  const fail = other.task('fail', (_: void, { signal }) => {
    signals.push(signal);
    throw new Error('failed');
  });
  await assert.rejects(run(other, fail.request()), /failed/);
  assert.equal(signals[0]?.aborted, true);
});

test('the options of different tasks fit one list', () => {
  const paid: TaskOptions<unknown, number> = { onSuccess: (total) => void total.toFixed() };
  const all: TaskOptions[] = [paid];
  assert.equal(new App().task('t', all[0] ?? {}, () => 1).name, 't');
});

test('a handler is interrupted and resumed', async () => {
  events.length = 0;
  const error: unknown = await run(app, order.request(7), { interruptAfter: 'quote' }).catch((thrown: unknown) => thrown);
  assert.ok(error instanceof Interrupted);
  const checkpoint: Checkpoint = error.checkpoint;
  assert.deepEqual(checkpoint.stages, [{ name: 'quote', result: '2027-01-02T00:00:00.000Z' }]);
  assert.equal(await run(app, order.request(7), { checkpoint }), '7 in 2027');
  assert.deepEqual(events, ['ask']);
  assert.equal(new Interrupted({ value: 1 }).checkpoint.value, 1);
});

test('a test receives the saves', async () => {
  const values: unknown[] = [];
  const options: RunOptions = { checkpoint: { value: 1 }, onSave: ({ value }) => void values.push(value) };
  assert.equal(await run(app, count.request(3), options), false);
  assert.deepEqual(values, [2, 3]);
  await assert.rejects(run(app, hoard.request()), CheckpointError);
  assert.ok(new CheckpointError('too large') instanceof ChronosError);
});

test('a drain returns the job', async () => {
  events.length = 0;
  assert.equal(await run(app, count.request(0), { draining: true }), true);
  await assert.rejects(run(app, lockedOrder.request(), { draining: true }), Interrupted);
  assert.deepEqual(events, ['unlock']);
});

test('eager() interrupts after each stage', async () => {
  events.length = 0;
  const options: EagerOptions = { interrupt: true };
  const [job] = await eager(app, () => order.call(7), options);
  assert.deepEqual([job?.attempt, events], [3, ['ask']]);
});

test('a test sets the last completed tick', async () => {
  assert.deepEqual(await run(app, period.request(), { lastCompletedTickMs: 1000, tickMs: 2000 }), [1000, 2000]);
  assert.deepEqual(await run(app, period.request()), [-1, 0]);
});

test('lifespan() calls the hooks of a process', async () => {
  const other = new App();
  const calls: string[] = [];
  other.onProcessStart(() => void calls.push('start'));
  other.onProcessExit(() => void calls.push('exit'));
  assert.equal(await lifespan(other, () => calls.push('body')), 2);
  assert.deepEqual(calls, ['start', 'body', 'exit']);
});

test('a handler accepts a hand-built context', async () => {
  const context: TaskContext = {
    jobId: 'j1', originId: 'j1', attempt: 1, failures: 0, isLastAttempt: true, fencingToken: 1, task: 't', queue: 'q',
    labels: {}, schedule: '', tickMs: 0, input: null, inputs: {}, upstreamFailures: [], params: {}, typedParams: {},
    step: '', runId: '', item: null, memberOf: '', position: 0, traceparent: '', tracestate: '',
    signal: new AbortController().signal, progress() {}, log() {}, throwIfStopped() {},
    saved: null, draining: false, async save() {},
    stage: async (_: string, ...rest: unknown[]) => (rest.at(-1) as () => never)(),
  };
  assert.equal(await book(7, context), '7 in 2027');
});

test('a decision can be mocked', async () => {
  const gate: ApprovalResult<{ version: number }> = { approver: 'ann', reason: 'tested', value: { version: 2 } };
  assert.equal(await run(app, deploy.request(), { inputs: { gate } }), '2 (tested, true)');
  const approvals = mock.method(app.client, 'approvals', async function* () {});
  assert.equal((await app.client.approvals().next()).done, true);
  approvals.mock.restore();
});

let worker: Worker;
before(async () => {
  const options: WorkerOptions = { log: () => {}, inspectProcesses: false };
  await app.syncSchedules();
  worker = app.start(options);
  await worker.ready();
});
after(() => worker.stop());

test('a worker runs stages', async () => {
  assert.equal(await order.call(7, wait), '7 in 2027');
});

test('a retry resumes or starts over', async () => {
  const [first, second] = [await flaky.submit(), await flaky.submit()];
  await Promise.all([first.wait(wait), second.wait(wait)]);
  assert.deepEqual((await first.info()).checkpoint, { value: { row: 5 }, stages: [{ name: 'first', result: 1 }] });
  assert.equal(await (await first.retry()).result(wait), 'resumed');
  const again = await new AuditedJob(second).retry({ fromStart: true });
  assert.equal((await again.wait(wait)).state, 'JOB_STATE_FAILED');
});

test('a reopened batch resumes or starts over', async () => {
  const batch = await app.client.submitBatch([flaky.request()]);
  await batch.wait(wait);
  const again = await new AuditedBatch(batch).reopen({ fromStart: true });
  assert.equal((await again.wait(wait)).state, 'JOB_STATE_FAILED');
  assert.equal((await (await again.reopen()).wait(wait)).state, 'JOB_STATE_COMPLETED');
});

test('a step is approved', async () => {
  const client = new AuditedClient({ callTimeoutMs: 120_000 });
  const started = await app.client.trigger('release');
  const waiting: ApprovalInfo[] = [];
  for await (const approval of client.approvals({ schedule: `${name}.release` })) waiting.push(approval);
  assert.deepEqual(
    waiting.map((each) => [each.runId, each.step, each.state, each.queue, each.prompt, each.expiresAtMs - each.openedAtMs, each.canDecide]),
    [[started.id, 'gate', 'APPROVAL_STATE_OPEN', name, 'Deploy?', 3_600_000, true]],
  );
  const decided = await new AuditedRun(started).approve('gate', { value: { version: 2 }, reason: 'tested' });
  assert.deepEqual([decided.value, decided.reason], [{ version: 2 }, 'audited: tested']);
  const { state, steps } = await started.wait(wait);
  assert.deepEqual([state, steps[0]?.approval?.state], ['JOB_STATE_COMPLETED', 'APPROVAL_STATE_APPROVED']);
  client.close();
});

test('a step is rejected', async () => {
  const started = await app.client.trigger('release');
  assert.equal((await new AuditedRun(started).reject(undefined, { reason: 'too late' })).state, 'APPROVAL_STATE_REJECTED');
  assert.equal((await started.wait(wait)).steps[0]?.failureReason, 'FAILURE_REASON_REJECTED');
  await assert.rejects(started.approve(), { code: 'FAILED_PRECONDITION' });
});
