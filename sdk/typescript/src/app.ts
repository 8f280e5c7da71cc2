// The registry of an application's tasks.
import {
  Client,
  type ClientOptions,
  type Job,
  type JobOptions,
  type JobRequest,
  type SubmitOptions,
  type WaitOptions,
} from './client';
import type { Handler } from './context';
import { Worker, type WorkerOptions } from './worker';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

/** A named function that runs on a worker. `App.task` creates it. */
export class Task<Input, Result> {
  readonly #client: Client;
  readonly #options: JobOptions;

  /** @internal */
  constructor(client: Client, name: string, options: JobOptions) {
    this.#client = client;
    this.#options = options;
    this.name = name;
  }

  readonly name: string;

  /** Describes a job without submitting it, for `Client.submitMany` and `Client.schedule`. */
  request(input: Input, options?: SubmitOptions): JobRequest<Result> {
    const given = options && Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
    return Object.assign({ task: { name: this.name, input } }, this.#options, given);
  }

  /** Submits a job. The options replace those of the task's definition, unless they are undefined. */
  submit(input: Input, options?: SubmitOptions): Promise<Job<Result>> {
    return this.#client.submit(this.request(input, options));
  }

  /** Submits one job for each input, like `Client.submitMany`. */
  submitMany(inputs: Iterable<Input>, { idempotencyKey, ...options }: SubmitOptions = {}): Promise<Job<Result>[]> {
    const requests = Array.from(inputs, (input) => this.request(input, options));
    return this.#client.submitMany(requests, { idempotencyKey });
  }

  /** Submits a job and returns its result, like `Client.call`. */
  call(input: Input, { timeoutMs, signal, ...options }: SubmitOptions & WaitOptions = {}): Promise<Result> {
    return this.#client.call(this.request(input, options), { timeoutMs, signal });
  }
}

/** A set of tasks and the connection to their cluster. */
export class App {
  readonly client: Client;
  /** @internal */
  readonly handlers = new Map<string, Handler<never, unknown>>();

  constructor(options?: ClientOptions) {
    this.client = new Client(options);
  }

  /** Registers a task. Its input and its result must be JSON values. The options are the defaults of its jobs. */
  task<Input = void, Result = unknown>(name: string, handler: Handler<Input, Result>): Task<Input, Result>;
  task<Input = void, Result = unknown>(
    name: string,
    options: JobOptions,
    handler: Handler<Input, Result>,
  ): Task<Input, Result>;
  task(name: string, ...rest: [Handler<never, unknown>] | [JobOptions, Handler<never, unknown>]): Task<never, unknown> {
    const [options, handler] = rest.length === 1 ? [{}, rest[0]] : rest;
    if (typeof handler !== 'function') throw new TypeError(`the last argument for task ${name} must be its handler`);
    if (this.handlers.has(name)) throw new Error(`task ${name} is already registered; choose another name`);
    const task = this.remoteTask<never>(name, options);
    this.handlers.set(name, handler);
    return task;
  }

  /** Declares a task whose handler is in another program or language, so that this program can submit it. */
  remoteTask<Input = unknown, Result = unknown>(name: string, options: JobOptions = {}): Task<Input, Result> {
    if (typeof name !== 'string' || !/^[\w.:/-]{1,128}$/.test(name)) {
      throw new TypeError(`invalid task name "${name}"; use at most 128 letters, digits and ._:/-`);
    }
    return new Task(this.client, name, options);
  }

  /** Starts a worker for the tasks that are registered now. It handles no signals. */
  start(options: WorkerOptions = {}): Worker {
    if (this.handlers.size === 0) throw new Error('the app has no tasks; register them before you start a worker');
    return new Worker(this.client.settings, new Map(this.handlers), options);
  }

  /**
   * Runs a worker until SIGTERM or SIGINT, and then drains it. A second signal ends the wait for running handlers. The
   * promise is rejected if the worker cannot continue, for example because its token was revoked.
   */
  async run(options?: WorkerOptions): Promise<void> {
    const worker = this.start(options);
    let signals = 0;
    const stop = (): void => void worker.stop(signals++ === 0 ? undefined : 0);
    for (const signal of SIGNALS) process.on(signal, stop);
    try {
      await worker.done;
    } finally {
      for (const signal of SIGNALS) process.off(signal, stop);
    }
  }
}
