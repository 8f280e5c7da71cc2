// The registry of an application's tasks.
import { types } from 'node:util';
import type { Batch } from './client/batch';
import { Client, CLIENT_OPTIONS, type ClientOptions, type SubmitManyOptions } from './client/client';
import type { ScheduleChanges } from './client/deployment';
import { defined, inherit, recordOrigin } from './client/inheritance';
import type { Job, WaitOptions } from './client/job';
import { runningModule } from './client/modules';
import { declaredByTask } from './client/parents';
import type { ScheduleOptions } from './client/schedule-calls';
import { type Declaration, synchronize, type SyncOptions } from './client/schedules';
import { taskRequests } from './common/children';
import { checkDayFields } from './common/advice';
import type { Context, TaskHandler } from './common/context';
import { checkSchema, type Schema } from './common/conversion';
import { Stopped } from './common/errors';
import { isHandlerProcess } from './common/handler-process';
import type { Hook, Middleware } from './common/middleware';
import { Namespace } from './common/namespace';
import { naming, type NamingOptions } from './common/naming';
import { finishStart } from './common/repeated-start';
import { checkJobOptions, declaredOptions, isSteps, type JobOptions, type JobRequest, prefixed, type Step, type SubmitOptions } from './common/request';
import { checkOptions } from './common/settings';
import { snapshot } from './common/snapshot';
import { type FailureHook, Registry, type SuccessHook } from './handler/registry';
import { checkInputDefaults, type InputDefaults } from './handler/task-schemas';
import type { WorkerOptions } from './worker/options';
import { serve } from './worker/serve';
import { Worker } from './worker/worker';

type ErrorClass = abstract new (...args: never[]) => Error;

/** The options that decide what happens when a handler throws. */
export interface FailureOptions {
  /** Only these errors are retried, and others fail the job at once. It does not apply to `RetryAfter`. */
  retryOn?: ErrorClass | readonly ErrorClass[] | ((error: unknown) => boolean) | undefined;
  /** If true, `retryOn` also decides about timeouts, as if they were a `Stopped` error. By default, they are retried. */
  filterTimeouts?: boolean | undefined;
  /** The worker calls this function when an attempt has failed and will not be retried. */
  onFailure?: FailureHook | undefined;
  /** This option has no effect. */
  checkPolicy?: boolean | undefined;
}

interface SuccessOptions<Result = unknown> {
  /** The worker calls this function at most once, after the cluster has stored a job's result. */
  onSuccess?: SuccessHook<Result> | undefined;
}

interface StagedOptions {
  /**
   * If true, a deployment interrupts the handler between two stages with `Stopped`, so that its `catch` and `finally` blocks run.
   * Otherwise the handler runs until the drain timeout. In both cases, the job resumes at its first unfinished stage.
   */
  resumable?: boolean | undefined;
}

interface InputOptions {
  /**
   * With 'submit', the default, a submit stores the generated defaults of the `input` schema, such as ids and times.
   * With 'worker', it stores no default, and the worker evaluates them in each attempt.
   */
  inputDefaults?: InputDefaults | undefined;
}

export interface AppOptions extends ClientOptions, NamingOptions {
  /** The options of all tasks. A task's own options override them, field by field. */
  defaults?: (JobOptions & FailureOptions & SuccessOptions & StagedOptions & InputOptions) | undefined;
  /** This function is called like a task's `onFailure`, and after it, for all tasks. */
  onFailure?: FailureHook | undefined;
  /** This function is called like a task's `onSuccess`, and after it, for all tasks. */
  onSuccess?: SuccessHook | undefined;
}

/** The defaults of a task's jobs, and its schemas. A caller passes a `Given`, and the handler receives an `Input`. */
export type RemoteTaskOptions<Input = unknown, Result = unknown, Given = Input> = JobOptions & InputOptions & {
  /** Checks the input at each submit, and converts it for the handler. */
  input?: Schema<Given, Input> | undefined;
  /** Checks the handler's result, and converts it for the caller. */
  result?: Schema<unknown, Result> | undefined;
};

// The options of tasks with different results must fit one list, although `onSuccess` takes the result. As a method,
// `onSuccess` would allow that too, but a hook for any result would then make the inferred `Result` unknown.
export interface TaskOptions<
  Input = unknown,
  // eslint-disable-next-line @typescript-eslint/ban-ts-comment -- The error occurs only with `strictFunctionTypes`.
  /** @ts-ignore The annotation overrides the variance that `onSuccess` implies. */
  out Result = unknown,
  Given = Input,
> extends RemoteTaskOptions<Input, Result, Given>, OwnOptions, SuccessOptions<Result> {}

// The compiler compares two plain callbacks in one direction only, so it would reject an override of `App.task` that takes a
// `Handler`. It compares an intersection like any other parameter of a method, in both directions.
type HandlerArgument<Input, Result> = TaskHandler<Input, Result | Job<Result> | Batch<Result>> & { readonly _?: never };

/** The options of a task whose handler is in this program. */
interface OwnOptions extends FailureOptions, StagedOptions {
  /** Declares the schedule APP.TASK, which runs the task without an input. See `App.syncSchedules`. */
  cron?: string | readonly string[] | undefined;
  /** The time zone of `cron`. The default is UTC. */
  timeZone?: string | undefined;
}

const APP_OPTIONS = ['name', 'namespaced', 'defaults', 'onFailure', 'onSuccess'] as const;
const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

function checkName(name: string): void {
  if (typeof name === 'string' && /^[\w.:/-]{1,128}$/.test(name)) return;
  throw new TypeError(`invalid task name "${name}"; use at most 128 letters, digits and ._:/-`);
}

/** Converts the option `retryOn` to a predicate. */
function predicateOf(retryOn: FailureOptions['retryOn'], task: string): ((error: unknown) => boolean) | undefined {
  if (types.isAsyncFunction(retryOn)) throw new TypeError(`retryOn of task ${task} must be a synchronous function`);
  // A test runner can have its own Error class, so `instanceof` does not recognize all subclasses.
  const isClass = (value: unknown): value is ErrorClass =>
    typeof value === 'function' && ('message' in (Object(value.prototype) as object) || /^class\b/.test(String(value)));
  if (retryOn === undefined || (typeof retryOn === 'function' && !isClass(retryOn))) return retryOn;
  const classes: unknown[] = [retryOn].flat();
  if (classes.every(isClass)) return (error) => classes.some((type) => error instanceof type);
  throw new TypeError(`retryOn of task ${task} must be an error class, an array of them, or a function`);
}

/** Returns the verdict of `retryOn` on a timeout. A worker needs it in advance, in case a handler blocks its event loop. */
function retriesTimeouts(retryOn: (error: unknown) => unknown, task: string): boolean {
  try {
    return Boolean(retryOn(new Stopped('timeout')));
  } catch (cause) {
    throw new TypeError(`task ${task} has filterTimeouts, so its retryOn must accept a Stopped error, but it threw ${String(cause)}`, { cause });
  }
}

/** A named function that runs on a worker. `App.task` creates it. */
export class Task<Input, Result> {
  readonly #client: Client;
  readonly #options: JobOptions;
  /** The keys of the task's jobs get this prefix. */
  readonly #prefix: string;
  /** This queue applies if the options have none. */
  readonly #queue: string;
  /** This is true if the handler is in this program. */
  #isOwn = false;

  /** @internal */
  constructor(client: Client, name: string, options: JobOptions, queue: string) {
    this.#client = client;
    this.#queue = queue;
    this.#options = options;
    this.#prefix = name.startsWith(client.schemas.prefix) ? client.schemas.prefix : '';
    this.name = name;
  }

  /** The task's name in the cluster, which includes the app's namespace. */
  readonly name: string;

  /**
   * Describes a job without submitting it, for `Client.submitMany` and `Client.schedule`. Later changes to the input do
   * not affect the request.
   */
  request(input: Input, options?: SubmitOptions): JobRequest<Result> {
    const request = snapshot(this.#describe(input, options));
    taskRequests.add(request);
    if (this.#isOwn) recordOrigin(request, this.#options, options);
    return request;
  }

  /** @internal */
  markAsOwn(): void {
    this.#isOwn = true;
  }

  /** Describes the job of a step with `forEach`, whose input is each item. */
  forItem(options?: JobOptions): JobRequest<Result> {
    return this.request(undefined as Input, options);
  }

  /** Submits a job. The options replace those of the task's definition, unless they are undefined. Nested ones are merged. */
  submit(input: Input, options?: SubmitOptions): Promise<Job<Result>> {
    return this.#client.submit(this.#describe(input, options));
  }

  /** Submits one job for each input, like `Client.submitMany`. */
  submitMany(
    inputs: Iterable<Input>,
    { idempotencyKey, partial, ...options }: SubmitOptions & SubmitManyOptions = {},
  ): Promise<Job<Result>[]> {
    const given = Object.keys(options).length > 0 ? options : undefined;
    const requests = Array.isArray(inputs)
      ? Array.from(inputs as Input[], (input) => this.#describe(input, given))
      : Array.from(inputs, (input) => this.request(input, options));
    return this.#client.submitMany(requests, { idempotencyKey, partial });
  }

  /** Submits a job and returns its result, like `Client.call`. */
  call(input: Input, { timeoutMs, signal, ...options }: SubmitOptions & WaitOptions = {}): Promise<Result> {
    return this.#client.call(this.#describe(input, options), { timeoutMs, signal });
  }

  /** Returns a request that shares its data with the caller. */
  #describe(input: Input, options: SubmitOptions | undefined): JobRequest<Result> {
    const merged = inherit(this.#options, options);
    const job: JobRequest<Result> = Object.assign({ task: { name: this.name, input } }, merged);
    if (this.#prefix && job.unique) job.unique = { ...job.unique, key: prefixed(this.#prefix, job.unique.key) };
    if (this.#prefix && job.idempotencyKey) job.idempotencyKey = prefixed(this.#prefix, job.idempotencyKey);
    if (this.#queue) job.queue ??= this.#queue;
    return job;
  }
}

/** A set of tasks and the connection to their cluster. */
export class App {
  readonly client: Client;
  /** @internal */
  readonly registry: Registry;
  readonly #name: string;
  readonly #defaults: JobOptions;
  readonly #workerDefaults: FailureOptions & SuccessOptions & StagedOptions;
  readonly #inputDefaults: InputDefaults | undefined;
  readonly #onFailure: FailureHook | undefined;
  readonly #onSuccess: SuccessHook | undefined;
  readonly #schedules = new Map<string, Declaration>();
  readonly #module = runningModule();

  /** Creates an app whose name is the namespace of its tasks, keys and schedules, and its default queue. */
  constructor(name: string, options?: Omit<AppOptions, 'name'>);
  /** Creates an app with the option `namespaced`. Without a namespace, it needs a name only for schedules. */
  constructor(options?: AppOptions);
  constructor(first: string | AppOptions = {}, second?: AppOptions) {
    if (typeof first !== 'string' && second !== undefined) throw new TypeError("the first of two arguments of App must be its name, as in new App('shop', options)");
    const options = typeof first === 'string' ? (second ?? {}) : first;
    checkOptions('an app', options, [...APP_OPTIONS, ...CLIENT_OPTIONS], ['edition']);
    const { name, isNamespaced } = naming(typeof first === 'string' ? first : undefined, options);
    const { defaults = {}, onFailure: appHook, onSuccess: appSuccessHook } = options;
    // eslint-disable-next-line @typescript-eslint/no-unused-vars -- checkPolicy has no effect.
    const { retryOn, filterTimeouts, onFailure, onSuccess, checkPolicy, resumable, inputDefaults, ...jobDefaults } = defaults;
    checkInputDefaults(inputDefaults, 'the app');
    checkJobOptions("an app's defaults", jobDefaults);
    if (jobDefaults.unique ?? (jobDefaults as SubmitOptions).idempotencyKey) {
      throw new TypeError('the options unique and idempotencyKey cannot apply to all tasks of an app');
    }
    this.#name = name;
    this.#defaults = { ...defined(jobDefaults) };
    this.#workerDefaults = { retryOn, filterTimeouts, onFailure, onSuccess, resumable };
    this.#inputDefaults = inputDefaults;
    this.#onFailure = appHook;
    this.#onSuccess = appSuccessHook;
    this.client = new Client({ ...Object.fromEntries(CLIENT_OPTIONS.map((key) => [key, options[key]])), strict: options.strict ?? true });
    if (isNamespaced) {
      this.client.schemas.prefix = `${name}:`;
      this.client.namespace = new Namespace(name, (task) => this.registry.tasks.has(`${name}:${task}`), '', jobDefaults.queue ?? name);
    } else {
      this.client.namespace = new Namespace('', undefined, name, jobDefaults.queue);
    }
    this.registry = new Registry(name, this.client.schemas, this.client);
  }

  /**
   * Registers a task. Its input and its result travel as JSON. The options are the defaults of its jobs. If the
   * handler returns the handle of a job or batch that it has submitted, its job takes that outcome.
   */
  task<Input = void, Result = unknown>(name: string, handler: HandlerArgument<Input, Result>): Task<Input, Result>;
  task<Input = void, Result = unknown, Given = Input>(
    name: string,
    options: TaskOptions<Input, Result, Given>,
    handler: HandlerArgument<Input, Result>,
  ): Task<Given, Result>;
  task(name: string, ...rest: [TaskHandler<never, unknown>] | [TaskOptions, TaskHandler<never, unknown>]): unknown {
    const [given, handler] = rest.length === 1 ? [{} as TaskOptions, rest[0]] : rest;
    // eslint-disable-next-line @typescript-eslint/no-unused-vars -- checkPolicy has no effect.
    const { cron, timeZone, retryOn, filterTimeouts, onFailure, onSuccess, checkPolicy, resumable = false, ...options } = {
      ...this.#workerDefaults,
      ...defined(given),
    };
    checkName(name);
    const fullName = prefixed(this.client.schemas.prefix, name);
    if (typeof handler !== 'function') throw new TypeError(`the last argument for task ${name} must be its handler`);
    if (this.registry.tasks.has(fullName)) throw new Error(`task ${name} is already registered; choose another name`);
    if (typeof resumable !== 'boolean') throw new TypeError(`resumable of task ${name} must be true or false`);
    if (timeZone !== undefined && cron === undefined) throw new TypeError(`task ${name} has a timeZone but no cron`);
    const failureHooks = [onFailure, this.#onFailure].filter((hook) => hook !== undefined);
    if (failureHooks.some((hook) => typeof hook !== 'function')) {
      throw new TypeError(`onFailure of task ${name} must be a function`);
    }
    const successHooks = [onSuccess, this.#onSuccess].filter((hook) => hook !== undefined);
    if (successHooks.some((hook) => typeof hook !== 'function')) throw new TypeError(`onSuccess of task ${name} must be a function`);
    if (given.filterTimeouts && !retryOn) throw new TypeError(`task ${name} has filterTimeouts, so it needs retryOn`);
    const predicate = predicateOf(retryOn, name);
    const timeouts = { retriesTimeouts: !filterTimeouts || !predicate || retriesTimeouts(predicate, name) };
    const policy = { retryOn: predicate, ...timeouts, failureHooks, successHooks };
    const task = this.remoteTask(fullName, options);
    task.markAsOwn();
    const request = task.request(null);
    if (retryOn && request.retry === undefined) {
      const remedy = "add an option such as retry: 3 to the task or the app's defaults, or retry: 0 for no retries";
      throw new TypeError(`task ${name} has retryOn but no retry policy, so it would not be retried; ${remedy}`);
    }
    if (cron !== undefined) {
      this.schedule(`${this.#name}.${name.replace(/[:/]/g, '-')}`, cron, task.request(null), { timeZone });
    }
    const declared = { queue: request.queue ?? '', options: declaredOptions(request) };
    this.registry.tasks.set(fullName, { handler, isResumable: resumable, ...declared, ...policy });
    return task;
  }

  /**
   * Declares a task whose handler is in another program or language, so that this program can submit it. The name of
   * a task of a namespaced app must include the namespace, as in "shop:ship".
   */
  remoteTask<Input = unknown, Result = unknown, Given = Input>(
    name: string,
    { input, result, inputDefaults = this.#inputDefaults, ...options }: RemoteTaskOptions<Input, Result, Given> = {},
  ): Task<Given, Result> {
    checkName(name);
    checkJobOptions(`task ${name}`, options);
    checkSchema(input, `the option input of task ${name}`);
    checkSchema(result, `the option result of task ${name}`);
    checkInputDefaults(inputDefaults, `task ${name}`);
    const { schemas } = this.client;
    schemas.set(name, input, result, inputDefaults);
    const { queue = schemas.prefix && name.startsWith(schemas.prefix) ? this.#name : '' } = this.#defaults;
    const declared = inherit(this.#defaults, options);
    declaredByTask.set(name, declared);
    return new Task(this.client, name, declared, queue);
  }

  /** Declares a schedule or a workflow, with the arguments of `Client.schedule`. `syncSchedules` creates it. */
  schedule(
    name: string,
    cron: string | readonly string[],
    job: JobOptions | readonly Step[],
    options: ScheduleOptions = {},
  ): void {
    this.#requireName();
    this.client.namespace.checkTarget(name, isSteps(job) ? { steps: job } : { job });
    const key = this.client.namespace.resolve(name);
    if (this.#schedules.has(key)) throw new Error(`schedule ${name} is already declared; choose another name`);
    checkDayFields(key, cron, options);
    this.#schedules.set(key, { given: name, cron, job, options, module: runningModule() });
  }

  /**
   * Creates or updates the declared schedules, and deletes those that this app no longer declares. It throws without any change if
   * it would delete a paused schedule, all of the app's schedules or those of a module that exists but is not imported, or replace one
   * of another owner, unless an option permits that.
   */
  async syncSchedules(options: SyncOptions = {}): Promise<ScheduleChanges> {
    this.#requireName();
    return synchronize(this.client, this.#name, this.#module, this.#schedules.values(), options);
  }

  /** Adds middleware around each attempt, including its schemas. The first one that is added is the outermost. */
  aroundTask(middleware: Middleware<Context>): void {
    this.registry.middleware.push(middleware);
  }

  /** Adds middleware around each submit of the app's client. It can change the requests before it calls `next`. */
  aroundSubmit(middleware: Middleware<JobRequest[]>): void {
    this.client.middleware.push(middleware);
  }

  /** Adds a function that runs before the first job, in each process that runs handlers. */
  onProcessStart(hook: Hook): void {
    this.registry.startHooks.push(hook);
  }

  /** Adds a function that runs after the last job, unless the process is killed. The last one added runs first. */
  onProcessExit(hook: Hook): void {
    this.registry.exitHooks.push(hook);
  }

  /** Adds a function that an isolated worker calls if a handler's process crashes or is killed during an attempt. */
  onProcessCrash(hook: (error: Error, context: Context) => unknown): void {
    this.registry.crashHooks.push(hook);
  }

  /** Starts a worker for the tasks that are registered now. It handles no signals and never ends the process. */
  start(options: WorkerOptions = {}): Worker {
    if (isHandlerProcess) throw new Error('the script of an isolated worker must call app.run(), not app.start()');
    return this.#start(options, true);
  }

  /**
   * Runs a worker until SIGTERM or SIGINT, and then drains it. A second signal ends the wait for running handlers. The
   * promise is rejected if the worker cannot continue, for example because its token was revoked. If a shared handler
   * ignores the request to stop, the process exits with code 1. In a handler process of an isolated worker, the method
   * ignores the options and does not return.
   */
  async run(options: WorkerOptions = {}): Promise<void> {
    if (isHandlerProcess) return serve(this.registry);
    const worker = this.#start(options, false);
    let signals = 0;
    const stop = (): void => void worker.stop(signals++ === 0 ? undefined : 0);
    for (const signal of SIGNALS) process.on(signal, stop);
    try {
      await worker.done;
    } finally {
      for (const signal of SIGNALS) process.off(signal, stop);
    }
    if (worker.isOverdue) process.exit(1);
  }

  #start(options: WorkerOptions, isEmbedded: boolean): Worker {
    if (this.registry.tasks.size === 0) {
      throw new Error('the app has no tasks; register them before you start a worker');
    }
    finishStart();
    return new Worker(this.client, this.registry, options, isEmbedded, this.#schedules);
  }

  #requireName(): void {
    if (!this.#name) throw new Error("an app with schedules needs a name that identifies them, such as name: 'shop'");
  }
}
