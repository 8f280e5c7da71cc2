// Uses of the types that the releases from 0.6.0 on allow. test_typescript_sdk.py compiles this file, and does not run it.
import { App, type Context, currentContext, type Handler, type JobInfo, type Schedule, type SuccessHook, type TaskOptions } from 'chronos-tasks';
import type { AppOptions, Task, TaskHandler } from 'chronos-tasks';

const app = new App('shop');
const declared: AppOptions = { name: 'shop', edition: 2, strict: false };
export const spellings = [new App('shop', { strict: false }), new App({ name: 'shop', edition: 2 }), new App(declared), new App({ namespaced: false })];
const announce: SuccessHook = () => undefined;

// The options of tasks with different results fit one list, and one parameter.
const text: TaskOptions<number, string> = { retry: 3, onSuccess: (result) => result.length };
const count: TaskOptions<number, number> = { onSuccess: undefined };
export const all: TaskOptions<number>[] = [text, count];
export const either: Record<string, TaskOptions<number, string | number>> = { text, count };
export const copy: TaskOptions<number, any> = { ...text, queue: 'mail' };
const queueOf = (options: TaskOptions<number>): string | undefined => options.queue;
queueOf(text);

// A hook for any result does not widen the inferred result, in the SDK's functions or in those of a program.
export const direct: Promise<number> = app.task('direct', { onSuccess: announce }, (n: number) => n).call(1);
function define<Result>(options: TaskOptions<number, Result>, handler: (n: number) => Result) {
  const logged: TaskOptions<number, Result> = { ...options, onSuccess: (result, context) => options.onSuccess?.(result, context) };
  return app.task('defined', logged, handler);
}
const defined = define({ onSuccess: announce }, (n) => n);
export const indirect: Promise<number> = defined.call(1);
export const stored: Promise<string> = app.task('stored', text, String).call(1);
// @ts-expect-error A hook must accept every result of its task.
export const narrow: TaskOptions<number, string | number> = { onSuccess: (result: string) => result };

// The properties that 0.7.0 has added stay required, because its programs rely on that.
type Policy = NonNullable<NonNullable<JobInfo['spec']>['retry']>;
type Tick = NonNullable<Schedule['lastTick']>;
type CronStart = NonNullable<Schedule['cronStart']>;
export function read(policy: Policy, tick: Tick, start: CronStart): [number, { jitterMilli: number }, { drained: boolean }, { hostResumedMs: number }] {
  return [policy.jitterMilli, policy, tick, start];
}
// No later property is required.
export const policy: Policy = { times: 2, delayMs: 10, factorMilli: 2000, maxDelayMs: 100, jitterMilli: 0, finalExitCodes: [] };

// The unit tests of a program build a context by hand, and call a handler with it.
const context: Context = {
  jobId: 'j1', originId: 'j1', attempt: 1, failures: 0, isLastAttempt: true, fencingToken: 1, task: 'double', queue: 'default', labels: {},
  schedule: '', tickMs: 0, input: 1, inputs: {}, upstreamFailures: [], params: {}, typedParams: {}, step: '', runId: '', item: null,
  memberOf: '', position: 0, traceparent: '', tracestate: '', signal: new AbortController().signal,
  throwIfStopped() {}, progress() {}, log() {},
};
const double: Handler<number, number> = (n, { attempt }) => 2 * n * attempt;
export const doubled: [number | PromiseLike<number>, Promise<number>] = [double(1, context), app.task('double', double).call(1)];
export const mocked: ReturnType<typeof currentContext> = context;
app.task('annotated', (n: number, own: Context) => double(n, own));

// An override of App.task, and an interface that an app satisfies, have the signatures of 0.7.0 or those of 0.8.0.
export class AppOfHandlers extends App {
  override task<I = void, R = unknown>(name: string, handler: Handler<I, R>): Task<I, R>;
  override task<I = void, R = unknown, G = I>(name: string, options: TaskOptions<I, R, G>, handler: Handler<I, R>): Task<G, R>;
  override task(name: string, ...rest: [Handler<never, unknown>] | [TaskOptions, Handler<never, unknown>]): unknown {
    return rest.length === 1 ? super.task(name, rest[0]) : super.task(name, rest[0] as TaskOptions<never>, rest[1]);
  }
}
export class AppOfTaskHandlers extends App {
  override task<I = void, R = unknown>(name: string, handler: TaskHandler<I, R>): Task<I, R>;
  override task<I = void, R = unknown, G = I>(name: string, options: TaskOptions<I, R, G>, handler: TaskHandler<I, R>): Task<G, R>;
  override task(name: string, ...rest: unknown[]): unknown {
    return Reflect.apply(App.prototype.task, this, [name, ...rest]);
  }
}
export const apps: App[] = [new AppOfHandlers('shop'), new AppOfTaskHandlers({ name: 'shop', edition: 2 })];
export const registry: { task<I, R>(name: string, handler: Handler<I, R>): Task<I, R> } = app;

// App.task infers the types of a handler that is declared or wrapped elsewhere.
const staged: TaskHandler<number, string> = (n, { stage }) => stage('text', () => n.toFixed());
const traced = <I, R>(handler: TaskHandler<I, R>): TaskHandler<I, R> => (...args) => handler(...args);
export const wrapped: Promise<string> = app.task('wrapped', traced(staged)).call(1);
export const inferred: Promise<number> = app.task('inferred', traced(async (s: string, { attempt }) => s.length + attempt)).call('a');
export const contextual: Promise<string> = app.task<number, string>('contextual', traced((n) => n.toFixed())).call(1);
export const generic = <H extends TaskHandler<number, string>>(handler: H): Task<number, string> => app.task('generic', handler);
