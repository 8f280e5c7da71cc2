// Helpers for the unit tests of applications. They need no cluster.
import '../common/runtime';
import type { App } from '../app';
import { countsOf, LOCAL_ID, localMembers } from '../client/batch';
import { isHandle } from '../common/children';
import type { Context, TaskContext } from '../common/context';
import { matchAcrossCopies } from '../common/copies';
import { current } from '../common/current';
import { abortError, ChronosError, JobFailed, Stopped } from '../common/errors';
import { addToJSON, camelCase, decode, encode } from '../common/json';
import { runExitHooks } from '../common/middleware';
import { wireForm } from '../common/options';
import { type JobRequest, replacedKey, retriesOf } from '../common/request';
import { type Checkpoint, DEFAULTS, type Job as JobInfo, type Member } from '../common/schema';
import { checkOptions } from '../common/settings';
import { inputOf } from '../common/snapshot';
import { encodeProgress } from '../handler/outcome';
import { watchHandlers } from '../stages/open-transactions';
import { Stages, type StagesOwner } from '../stages/stages';
import { divert, TEST_ID } from './diversion';
import { EagerCluster } from './eager';

export interface RunOptions extends Partial<Omit<Context, 'task' | 'input' | 'progress' | 'throwIfStopped'>> {
  /** Receives the handler's progress reports. */
  onProgress?: (fraction: number, text: string) => void;
  /** For a callback, these are the results of its batch. An Error stands for a failed member. */
  results?: readonly unknown[];
  /** The name of the task that produced all `results`, or one name for each. Its `result` schema converts them. */
  resultTasks?: string | readonly string[];
  /** The same for each key of `inputs`, in a strict app. */
  inputTasks?: Readonly<Record<string, string>>;
  /** The handler resumes from this checkpoint. */
  checkpoint?: Checkpoint | undefined;
  /** Receives the whole checkpoint after each save and each stage. */
  onSave?: ((checkpoint: Checkpoint) => void) | undefined;
  /** When this stage has been saved, the handler is stopped at its next unfinished stage, and `run` throws Interrupted. */
  interruptAfter?: string | undefined;
  /** The value of `context.draining`. If it is true, `run` throws Interrupted where a worker would return the job. */
  draining?: boolean | undefined;
}

export interface EagerOptions {
  /** If true, an outcome that would differ on a cluster is an error instead of a warning. */
  exact?: boolean | undefined;
  /** If true, a handler that has run a stage is stopped at its next one, and is resumed, unless its job has `maxAttempts: 1`. */
  interrupt?: boolean | undefined;
}

/** `run` has stopped the handler between two stages. To resume it, pass `checkpoint` to another call. */
export class Interrupted extends Error {
  override name = 'Interrupted';

  constructor(readonly checkpoint: Checkpoint) {
    super('the handler was interrupted between two stages');
  }
}

matchAcrossCopies({ Interrupted });

function memberOf(value: unknown, position: number, task = ''): Member {
  const member = { position, task, jobId: 'jtest', reused: false, exitCode: 0, termSignal: 0 };
  if (value instanceof Error) {
    return { ...member, state: 'JOB_STATE_FAILED', failureReason: 'FAILURE_REASON_ERROR', message: String(value) };
  }
  const result = decode(encode(value, 'a result'));
  const outcome = { state: 'JOB_STATE_COMPLETED', failureReason: 'FAILURE_REASON_UNSPECIFIED', message: '', result };
  return camelCase({ ...member, ...outcome }) as Member;
}

interface OwnSignal {
  signal: AbortSignal;
  abort: (reason: unknown) => void;
  /** Stops following the test's signal. */
  detach: () => void;
}

/** Returns the signal of an attempt, which follows the test's signal. */
function signalOf(given = new AbortController().signal): OwnSignal {
  const controller = new AbortController();
  const follow = (): void => {
    controller.abort(given.reason);
  };
  if (given.aborted) follow();
  else given.addEventListener('abort', follow, { once: true });
  return { signal: controller.signal, abort: controller.abort.bind(controller), detach: given.removeEventListener.bind(given, 'abort', follow) };
}

/** Runs one attempt, and returns its result as the cluster would store it, or a handle for the child that it has returned. */
async function attempt(app: App, job: JobRequest, options: RunOptions): Promise<unknown> {
  const { onProgress, results, resultTasks, inputTasks = {}, signal: given, ...others } = options;
  const { checkpoint = {}, onSave, interruptAfter, draining = false, ...fields } = others;
  const { signal, abort, detach } = signalOf(given);
  const taskAt = (position: number) => (typeof resultTasks === 'string' ? resultTasks : resultTasks?.[position]);
  const task = job.task?.name ?? '';
  const isItem = fields.item !== undefined;
  const members = results?.map((value, position) => memberOf(value, position, taskAt(position)));
  const batch = members && { [LOCAL_ID]: { batch: LOCAL_ID, ...countsOf(members) } };
  let stored = encode(checkpoint, 'the checkpoint');
  let interruption: Stopped | undefined;
  let graceTimer: NodeJS.Timeout | undefined;
  let isDue = draining;
  const { promise: interrupted, reject: interrupt } = Promise.withResolvers<never>();
  const graceMs = job.killGraceMs && job.killGraceMs > 0 ? job.killGraceMs : DEFAULTS.JobSpec.killGraceMs;
  const isResumable = app.registry.tasks.get(task)?.isResumable === true;
  const context: TaskContext = {
    jobId: 'jtest',
    originId: fields.jobId ?? 'jtest',
    attempt: 1,
    failures: 0,
    isLastAttempt: (fields.failures ?? 0) >= retriesOf(job),
    fencingToken: 1,
    labels: { ...job.labels } as Context['labels'],
    queue: job.queue ?? 'default',
    schedule: '',
    tickMs: 0,
    lastCompletedTickMs: undefined,
    upstreamFailures: [],
    params: Object.fromEntries(Object.entries(fields.typedParams ?? {}).map(([name, value]) => [name, String(value ?? '')])),
    typedParams: {},
    step: isItem ? 'test' : '',
    runId: '',
    memberOf: isItem ? 'jteststep' : (job.inBatch ?? ''),
    position: 0,
    traceparent: job.traceparent ?? '',
    tracestate: job.tracestate ?? '',
    ...fields,
    inputs: decode(encode({ ...fields.inputs, ...batch }, 'the inputs')) as Context['inputs'],
    input: decode(encode(inputOf(job.task) ?? fields.item, 'the input')),
    item: decode(encode(fields.item, 'the item')),
    task,
    signal,
    throwIfStopped() {
      signal.throwIfAborted();
    },
    get draining() {
      return isDue;
    },
    get saved() {
      return stages.checkpoint.saved;
    },
    save: (value) => stages.save(value),
    stage: (name: string, second: unknown, third?: unknown) => stages.stage(name, second, third),
    log: fields.log ?? console.log,
    progress(fraction, text = '') {
      const progress = encodeProgress(fraction, text);
      onProgress?.(progress.done_milli / 1000, progress.text);
    },
  };
  const owner: StagesOwner = {
    context,
    isResumable,
    isStrict: app.client.schemas.isStrict,
    allowsTransactions: true,
    sendSave(number, text) {
      stored = text;
      queueMicrotask(stages.checkpoint.acknowledge.bind(stages.checkpoint, number));
      onSave?.(decode(text) as Checkpoint);
    },
    throwIfStopped: signal.throwIfAborted.bind(signal),
    wantsReturn: () => isResumable && isDue && job.maxAttempts !== 1,
    interruptsAfter(name) {
      isDue ||= name === interruptAfter;
      return name === interruptAfter && job.maxAttempts !== 1;
    },
    returnJob() {
      interruption = new Stopped('shutdown');
      stages.onShutdown(graceMs);
      abort(interruption);
      graceTimer = setTimeout(interrupt, graceMs, interruption);
    },
    mayBeLost: () => false,
    isShuttingDown: () => isDue,
    warn: process.emitWarning.bind(process),
  };
  const stages = new Stages(task, decode(stored) as Checkpoint, owner);
  addToJSON(context);
  watchHandlers();
  if (members) localMembers.set(context, members);
  // Like a worker, it lets the running stages of a handler end.
  const complete = async (handler: () => unknown): Promise<unknown> => {
    try {
      const result = await (isResumable ? stages.follow(handler) : handler());
      await stages.afterInterruption(false);
      return result;
    } catch (error) {
      await (stages.afterInterruption(false) ?? stages.finish());
      throw error;
    }
  };
  const invoke = (handler: () => unknown): Promise<unknown> => Promise.race([interrupted, complete(handler)]).finally(() => {
    clearTimeout(graceTimer);
    if (interruption) throw interruption;
  });
  const result = current.run({ context }, () => app.registry.execute(context, inputTasks, invoke));
  const completion = await result.catch((error: unknown) => {
    if (interruption) return undefined;
    abort(abortError(error));
    throw error;
  }).finally(() => {
    detach();
    void stages.end();
  });
  if (interruption || !completion) throw new Interrupted(decode(stored) as Checkpoint);
  stages.reportUnused(context.jobId);
  const { child } = completion;
  return child ? app.client.job(child.callbackId || child.id) : decode(completion.result);
}

/**
 * Runs one attempt of a task in this thread, and returns its result. JSON, schemas and middleware apply as on a
 * worker. The handler's exceptions propagate, and an invalid input or result throws Final. The options set the context.
 * If the handler returns a child, the result is a handle for that job, or for the batch's callback.
 */
export async function run<Result>(app: App, job: JobRequest<Result>, options: RunOptions = {}): Promise<Result> {
  const result = await attempt(app, job, options);
  return (isHandle(result) ? result : await app.client.schemas.readResult(job.task?.name ?? '', result, 'the result')) as Result;
}

/**
 * Calls the app's `onProcessStart` functions, then `body`, and then the `onProcessExit` functions, as a worker's process
 * does. Returns the result of `body`. The failure of an exit function causes a warning.
 */
export async function lifespan<Result>(app: App, body: () => Result | PromiseLike<Result>): Promise<Result> {
  for (const hook of app.registry.startHooks) await hook();
  try {
    return await body();
  } finally {
    await runExitHooks(app.registry.exitHooks, (message) => {
      process.emitWarning(`chronos: ${message}`);
    });
  }
}

const uniqueKeyOf = (job: JobRequest): string => JSON.stringify([job.queue?.length ? job.queue : 'default', job.unique?.key]);

/**
 * Calls `body`, and returns the jobs that it submitted through the app, except those that were replaced. They are
 * checked like on a node, but not sent to a cluster. Several captures can run at the same time.
 */
export async function capture(app: App, body: () => unknown): Promise<JobRequest[]> {
  const jobs: JobRequest[] = [];
  let count = 0;
  const submit = (job: JobRequest): { job_id: string } => {
    if (replacedKey(job)) jobs.splice(0, Infinity, ...jobs.filter((other) => uniqueKeyOf(other) !== uniqueKeyOf(job)));
    jobs.push(job);
    return { job_id: `${TEST_ID}${++count}` };
  };
  await divert(app.client, 'capture()', { submit }, body);
  return jobs;
}

/**
 * Calls `body`, and runs each task that it submits in this process before the submit returns, with its retries and
 * without delays, time limits or process hooks. Returns the finished jobs. Throws JobFailed for a failed job whose
 * outcome `body` has not read. If an outcome would differ on a cluster, as for a debounced job, it warns. With `exact`,
 * it also throws UNIMPLEMENTED.
 */
export async function eager(app: App, body: () => unknown, options: EagerOptions = {}): Promise<JobInfo[]> {
  checkOptions('eager()', options, ['exact', 'interrupt']);
  const cluster = new EagerCluster(app, options.interrupt === true);
  await divert(app.client, 'eager()', cluster, body);
  const [difference] = options.exact ? cluster.differences : [];
  if (difference) throw new ChronosError('UNIMPLEMENTED', `${difference}; test this case with a cluster, or omit the option exact`);
  for (const job of cluster.unnoticed) throw new JobFailed(job);
  return [...cluster.jobs.values()];
}

/**
 * Runs each member of a batch that `capture` recorded, and then its callback. Returns the callback's result. A member's
 * exception propagates, unless the callback's `when` lets it run after failures. If ANY_FAILED is not met, the result
 * is null.
 */
export async function runBatch(app: App, jobs: readonly JobRequest[]): Promise<unknown> {
  const callbacks = jobs.filter((job) => job.after?.[0]?.startsWith(LOCAL_ID));
  const [callback] = callbacks;
  if (!callback || callbacks.length > 1) {
    throw new Error(`expected the captured jobs of one batch with a callback, but found ${callbacks.length} callbacks`);
  }
  const { when = 'DEPENDENCY_RULE_ALL_SUCCESS' } = wireForm(callback);
  const results: unknown[] = [];
  const members = jobs.filter((job) => job.inBatch === callback.after?.[0]);
  for (const member of members) {
    try {
      results.push(await attempt(app, member, { position: results.length }));
    } catch (error) {
      if (when === 'DEPENDENCY_RULE_ALL_SUCCESS') throw error;
      results.push(error instanceof Error ? error : new Error(String(error)));
    }
  }
  if (results.some(isHandle)) throw new Error('a member has returned a child, which runBatch() cannot run; use eager()');
  const isNeeded = when !== 'DEPENDENCY_RULE_ANY_FAILED' || results.some((result) => result instanceof Error);
  return isNeeded ? run(app, callback, { results, resultTasks: members.map(({ task }) => task?.name ?? '') }) : null;
}
