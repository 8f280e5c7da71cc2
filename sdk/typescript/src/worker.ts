// The main thread's half of a worker. It runs handlers; poller.ts, in its own thread, does everything else.
import { hostname } from 'node:os';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { inspect } from 'node:util';
import { MessageChannel, receiveMessageOnPort, Worker as Thread } from 'node:worker_threads';
import type { Context, Handler, Outcome } from './context';
import { ChronosError, type StopCause, Stopped } from './errors';
import { camelCase } from './json';
import { encodeProgress, encodeResult, outcomeOfError } from './outcome';
import { checkOptions } from './settings';
import { type Assignment, type PollerOptions, Shared, type StopRequest, type ToMain, type ToPoller } from './shared';
import { currentTrace } from './trace';
import { checkToken, type Settings } from './transport';

export interface WorkerOptions {
  /** At most this many handlers run at a time. The default is 10. */
  concurrency?: number | undefined;
  /** The worker takes only the jobs of these queues. The default is the queues of its token, or else all queues. */
  queues?: readonly string[] | undefined;
  /** The worker uses this token instead of the app's, which then needs only the role submitter. */
  token?: string | undefined;
  /** The worker's id is this name and a random suffix. The default is the host name. */
  name?: string | undefined;
  /** A job's `require` and `prefer` select workers by these labels. */
  labels?: Readonly<Record<string, string>> | undefined;
  /** While handlers are short, the worker fetches up to this many jobs in advance. The default is 1,024. */
  prefetch?: number | undefined;
  /** When the worker stops, running handlers have this long to finish. The default is 25 seconds. */
  drainTimeoutMs?: number | undefined;
  /** Receives warnings, such as an unreachable node. By default they are written to standard error. */
  log?: ((message: string) => void) | undefined;
}

const OPTIONS = ['concurrency', 'queues', 'token', 'name', 'labels', 'prefetch', 'drainTimeoutMs', 'log'] as const;
const SLOTS_MAX = 10_000;
/** After starting handlers for this long, the worker lets the event loop process other events. */
const TIME_SLICE_MS = 10;

function wholeNumber(name: string, value: number, min: number): number {
  if (Number.isInteger(value) && value >= min && value <= SLOTS_MAX) return value;
  throw new RangeError(`${name} must be a whole number from ${min} to ${SLOTS_MAX}, but it is ${inspect(value)}`);
}

/** The services that an attempt needs from its worker. */
interface Link {
  post(message: ToPoller): void;
  readStops(): void;
}

class Attempt implements Context {
  readonly jobId: string;
  readonly attempt: number;
  readonly failures: number;
  readonly fencingToken: number;
  readonly task: string;
  readonly queue: string;
  readonly schedule: string;
  readonly tickMs: number;
  readonly inputs: Record<string, unknown>;
  readonly upstreamFailures: Context['upstreamFailures'];
  readonly params: Record<string, string>;
  readonly step: string;
  readonly runId: string;
  readonly traceparent: string;
  readonly tracestate: string;
  readonly #serial: number;
  readonly #link: Link;
  /** It is created on demand, because it costs more than the rest of a short attempt. */
  #controller: AbortController | undefined;
  #progress = '';

  constructor(serial: number, assignment: Assignment, link: Link) {
    this.#serial = serial;
    this.#link = link;
    this.jobId = assignment.attempt.job_id;
    this.attempt = assignment.attempt.attempt;
    this.failures = assignment.failures ?? 0;
    this.fencingToken = assignment.attempt.fencing_token;
    this.task = assignment.task;
    this.queue = assignment.queue;
    this.schedule = assignment.schedule ?? '';
    this.tickMs = assignment.tick_ms ?? 0;
    this.inputs = assignment.inputs ?? {};
    this.upstreamFailures = camelCase(assignment.upstream_failures ?? []) as Context['upstreamFailures'];
    this.params = assignment.params ?? {};
    this.step = assignment.step ?? '';
    this.runId = assignment.run_id ?? '';
    this.traceparent = assignment.traceparent ?? '';
    this.tracestate = assignment.tracestate ?? '';
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  // These two are properties, so that a handler can destructure its context.
  readonly throwIfStopped = (): void => {
    this.#link.readStops();
    this.#controller?.signal.throwIfAborted();
  };

  readonly progress = (fraction: number, text = ''): void => {
    const progress = encodeProgress(fraction, text);
    const previous = this.#progress;
    this.#progress = `${progress.done_milli} ${progress.text}`;
    if (this.#progress !== previous) this.#link.post({ type: 'progress', serial: this.#serial, progress });
  };

  stop(cause: StopCause): void {
    (this.#controller ??= new AbortController()).abort(new Stopped(cause));
  }
}

/** A running worker. `App.start` creates it. */
export class Worker {
  /** This promise is fulfilled when the worker has stopped, and rejected if an error stopped it. */
  readonly done: Promise<void>;

  readonly #handlers: ReadonlyMap<string, Handler<never, unknown>>;
  readonly #concurrency: number;
  readonly #drainTimeoutMs: number;
  readonly #shared = new Shared();
  readonly #link: Link;
  readonly #running = new Map<number, Attempt>();
  /** The assignments that have not started. `serial` belongs to `assignments[next]`. */
  readonly #batches: { serial: number; next: number; assignments: Assignment[] }[] = [];
  /** This promise is fulfilled with the worker's id, or with undefined if the worker stops before it registers. */
  readonly #registered: Promise<string | undefined>;
  #starting = false;
  #notification: NodeJS.Immediate | undefined;

  /** @internal */
  constructor(settings: Settings, handlers: ReadonlyMap<string, Handler<never, unknown>>, options: WorkerOptions) {
    checkOptions('a worker', options, OPTIONS);
    this.#handlers = handlers;
    this.#concurrency = wholeNumber('concurrency', options.concurrency ?? 10, 1);
    this.#drainTimeoutMs = options.drainTimeoutMs ?? 25_000;
    if (!(this.#drainTimeoutMs >= 0)) throw new RangeError('drainTimeoutMs must be a number that is not negative');
    if (options.queues?.length === 0) throw new RangeError('queues is empty; omit it to take the jobs of all queues');
    const prefetch = Math.min(wholeNumber('prefetch', options.prefetch ?? 1024, 0), SLOTS_MAX - this.#concurrency);
    const name = options.name ?? hostname().replace(/[^\w.-]/g, '-').slice(0, 48);
    const { queues, labels } = options;
    const { port1: stops, port2 } = new MessageChannel();
    const workerData: PollerOptions = {
      settings: options.token === undefined ? settings : { ...settings, token: checkToken(options.token) },
      identity: { tasks: [...handlers.keys()], queues, name, labels, version: `typescript ${SDK_VERSION}` },
      concurrency: this.#concurrency,
      prefetch,
      memory: this.#shared.memory,
      stops: port2,
    };
    // The thread must not inherit options that load the application's modules, such as --import.
    const thread = new Thread(POLLER_SOURCE, { eval: true, workerData, transferList: [port2], execArgv: [] });
    const stop = ({ serial, cause }: StopRequest): void => this.#running.get(serial)?.stop(cause);
    stops.on('message', stop);
    this.#link = {
      post(message) {
        thread.postMessage(message);
      },
      readStops() {
        for (let next; (next = receiveMessageOnPort(stops)); ) stop(next.message as StopRequest);
      },
    };

    let onReady: (workerId: string | undefined) => void;
    this.#registered = new Promise((resolve) => (onReady = resolve));
    this.done = new Promise((resolve, reject) => {
      let failure: Error | undefined = new Error('the poller thread of the worker exited unexpectedly');
      thread.on('message', (message: ToMain) => {
        if (message.type === 'ready') onReady(message.workerId);
        else if (message.type === 'log') (options.log ?? warn)(message.message);
        else if (message.type !== 'exit') this.#receive(message);
        else failure = message.error && new ChronosError(...message.error);
      });
      thread.on('error', (error) => (failure = error));
      thread.on('exit', () => {
        stops.close();
        onReady(undefined);
        this.#batches.length = 0;
        for (const attempt of this.#running.values()) attempt.stop('shutdown');
        if (failure) reject(failure);
        else resolve();
      });
    });
  }

  /** Waits until the worker has registered, and returns its id. Throws if the worker stops before that. */
  async ready(): Promise<string> {
    const workerId = await this.#registered;
    if (workerId !== undefined) return workerId;
    await this.done;
    throw new Error('the worker was stopped before it registered');
  }

  /**
   * Stops taking jobs, and waits for the running handlers. After the timeout, it asks them to stop and releases their
   * jobs to other workers. The promise is fulfilled when the cluster has acknowledged all results.
   */
  stop(timeoutMs = this.#drainTimeoutMs): Promise<void> {
    this.#link.post({ type: 'drain', timeoutMs });
    return this.done;
  }

  #receive(message: ToMain): void {
    if (message.type === 'assign') {
      const { assignments } = JSON.parse(message.response) as { assignments: Assignment[] };
      this.#batches.push({ serial: message.serial, next: 0, assignments });
    } else if (message.type === 'abandon') {
      this.#running.delete(message.serial);
    } else {
      this.#link.post({ type: 'pong' });
    }
    if (!this.#starting) void this.#startHandlers();
  }

  async #startHandlers(): Promise<void> {
    this.#starting = true;
    let sliceEnd = performance.now() + TIME_SLICE_MS;
    for (let batch; this.#running.size < this.#concurrency && (batch = this.#batches[0]); ) {
      const serial = batch.serial++;
      const assignment = batch.assignments[batch.next++];
      if (batch.next >= batch.assignments.length) this.#batches.shift();
      if (!assignment || !this.#shared.claim(serial)) continue;
      const { traceparent, tracestate = '' } = assignment;
      if (traceparent) void currentTrace.run({ traceparent, tracestate }, () => this.#run(serial, assignment));
      else void this.#run(serial, assignment);
      // If the handler has already finished, this records its result before the next one can block the thread.
      await Promise.resolve();
      if (performance.now() > sliceEnd) {
        await nextIteration();
        sliceEnd = performance.now() + TIME_SLICE_MS;
      }
    }
    this.#starting = false;
  }

  async #run(serial: number, assignment: Assignment): Promise<void> {
    const attempt = new Attempt(serial, assignment, this.#link);
    let outcome: Outcome<string> | undefined;
    this.#running.set(serial, attempt);
    try {
      const handler = this.#handlers.get(assignment.task);
      if (!handler) throw new Error(`the worker has no handler for the task ${assignment.task}`);
      const result = encodeResult(await handler((assignment.input ?? null) as never, attempt));
      if (!this.#shared.writeResult(serial, result)) outcome = { outcome: 'completed', result };
    } catch (error) {
      outcome = outcomeOfError(error);
    }
    this.#running.delete(serial);
    if (outcome) this.#link.post({ type: 'outcome', serial, outcome });
    if (this.#running.size === 0 && this.#batches.length === 0) this.#notify();
    else this.#notification ??= setImmediate(this.#notify);
    if (this.#starting || this.#batches.length === 0) return;
    // The next handler must not inherit the trace context of this one.
    if (currentTrace.getStore()) void currentTrace.run(undefined, () => this.#startHandlers());
    else void this.#startHandlers();
  }

  readonly #notify = (): void => {
    clearImmediate(this.#notification);
    this.#notification = undefined;
    this.#link.post({ type: 'results' });
  };
}

function warn(message: string): void {
  console.error(`chronos: ${message}`);
}
