// The main thread's half of a worker. It passes assignments to a runner; poller.ts, in its own thread, talks to the
// cluster.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { MessageChannel, receiveMessageOnPort, Worker as Thread } from 'node:worker_threads';
import type { Client } from './client';
import type { Outcome } from './context';
import { tokenSource } from './credentials';
import { current } from './current';
import { ChronosError } from './errors';
import { Lifelines } from './lifeline';
import { LocalRunner } from './local';
import { runExitHooks } from './middleware';
import { describe } from './outcome';
import { Pool } from './pool';
import type { Registry } from './registry';
import type { Host, Runner } from './runner';
import { type Assignment, type PollerOptions, Shared, type StopRequest, type ToMain, type ToPoller } from './shared';
import { Transport } from './transport';
import { resolveWorkerOptions, type WorkerOptions } from './worker-options';

/** After starting handlers for this long, the worker lets the event loop process other events. */
const TIME_SLICE_MS = 10;
const RESOLVED = Promise.resolve();

/** A running worker. `App.start` creates it. */
export class Worker {
  /**
   * This promise is fulfilled when the worker has stopped, and rejected if an error stopped it. The error is also
   * logged, and the rejection does not have to be handled.
   */
  readonly done: Promise<void>;

  readonly #drainTimeoutMs: number;
  readonly #onLog: (message: string) => unknown;
  readonly #decode: (text: string) => unknown;
  readonly #shared = new Shared();
  readonly #thread: Thread;
  readonly #transport: Transport;
  readonly #runner: Runner;
  /** The assignments that have not started. `serial` belongs to `assignments[next]`. */
  readonly #deliveries: { serial: number; next: number; expiresAtS: number; assignments: Assignment[] }[] = [];
  /** This promise is fulfilled with the worker's id, or with undefined if the worker stops before it registers. */
  readonly #registered: Promise<string | undefined>;
  #lifelines: Lifelines | undefined;
  #failure: Error | undefined;
  #starting = false;
  #notification: NodeJS.Immediate | undefined;

  /** @internal An embedded worker shares its process with other work, so it never ends the process. */
  constructor({ settings, decode }: Client, registry: Registry, options: WorkerOptions, isEmbedded: boolean) {
    const resolved = resolveWorkerOptions(options, isEmbedded);
    const { concurrency, prefetch, name, pool, capturesLogs, drainTimeoutMs } = resolved;
    const { queues, labels, killLeftovers } = options;
    const token = tokenSource(options) ?? settings.token;
    this.#transport = new Transport({ ...settings, token }); // It throws if a file is unreadable.
    this.#drainTimeoutMs = drainTimeoutMs;
    this.#decode = decode;
    this.#onLog = options.log ?? warn;
    const { port1: stops, port2 } = new MessageChannel();
    const workerData: PollerOptions = {
      settings: { ...settings, token },
      identity: { tasks: [...registry.handlers.keys()], queues, name, labels, version: `typescript ${SDK_VERSION}` },
      concurrency,
      prefetch,
      isEmbedded,
      isIsolated: pool !== undefined,
      memory: this.#shared.memory,
      stops: port2,
    };
    // The thread must not inherit options that load the application's modules, such as --import.
    this.#thread = new Thread(POLLER_SOURCE, { eval: true, workerData, transferList: [port2], execArgv: [] });
    const stop = ({ serial, cause }: StopRequest): void => {
      this.#runner.stop(serial, cause);
    };
    stops.on('message', stop);
    const host = this.#host(capturesLogs, () => {
      for (let next; (next = receiveMessageOnPort(stops)); ) stop(next.message as StopRequest);
    });
    this.#runner = pool ? new Pool(registry, host, pool) : new LocalRunner(registry, host, concurrency, killLeftovers);

    let onReady: (workerId: string | undefined) => void;
    this.#registered = new Promise((resolve) => (onReady = resolve));
    const exited = new Promise<Error | undefined>((resolve) => {
      let failure: Error | undefined = new Error('the poller thread of the worker exited unexpectedly');
      this.#thread.on('message', (message: ToMain) => {
        if (message.type === 'ready') onReady(message.workerId);
        else if (message.type === 'log') this.log(message.message);
        else if (message.type !== 'exit') this.#receive(message);
        else failure = message.error && new ChronosError(...message.error);
      });
      this.#thread.on('error', (error) => (failure = error));
      this.#thread.on('exit', () => {
        resolve(this.#failure ?? failure);
      });
    });
    this.done = exited.then(async (failure) => {
      stops.close();
      this.#lifelines?.stop(false);
      onReady(undefined);
      this.#deliveries.length = 0;
      if (failure && isEmbedded) this.log(`the worker has stopped and takes no more jobs: ${failure.message}`);
      await this.#runner.close();
      await runExitHooks(registry.flushes, host.log.bind(host));
      if (failure) throw failure;
    });
    this.done.catch(() => undefined);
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
    this.#post({ type: 'drain', timeoutMs });
    return this.done;
  }

  #host(capturesLogs: boolean, readStops: () => void): Host {
    return {
      isIsolated: false,
      capturesLogs,
      readStops,
      post: this.#post.bind(this),
      log: this.log.bind(this),
      finish: this.#finish.bind(this),
      setCapacity: (capacity) => {
        this.#post({ type: 'capacity', capacity });
        this.#wake();
      },
      fail: (error) => {
        this.#failure ??= error instanceof Error ? error : new Error(describe(error));
        this.#post({ type: 'drain', timeoutMs: 0 });
      },
    };
  }

  #post(message: ToPoller): void {
    this.#thread.postMessage(message);
  }

  /** @internal Logs outside of any attempt, so that the message does not become a job's output. It never throws. */
  log(message: string): void {
    current
      .run(undefined, async () => await this.#onLog(message))
      .catch((error: unknown) => {
        current.run(undefined, warn, `${message} (the log function failed: ${describe(error)})`);
      });
  }

  #receive(message: ToMain): void {
    if (message.type === 'assign') {
      const { assignments } = this.#decode(message.response) as { assignments: Assignment[] };
      this.#deliveries.push({ serial: message.serial, next: 0, expiresAtS: message.expiresAtS, assignments });
    } else if (message.type === 'abandon') {
      this.#runner.abandon(message.serial, message.cause);
    } else if (message.type === 'cursor') {
      this.#lifelines = new Lifelines(this.#transport, message.cursor, this.#post.bind(this, { type: 'lifeline' }));
    } else if (message.type === 'left') {
      this.#lifelines?.stop(true);
    } else {
      this.#post({ type: 'pong' });
    }
    this.#wake();
  }

  #wake(): void {
    if (!this.#starting && this.#deliveries.length > 0) void this.#startHandlers();
  }

  async #startHandlers(): Promise<void> {
    this.#starting = true;
    let sliceEnd = performance.now() + TIME_SLICE_MS;
    for (let delivery; this.#runner.isFree && (delivery = this.#deliveries[0]); ) {
      const serial = delivery.serial++;
      const assignment = delivery.assignments[delivery.next++];
      if (delivery.next >= delivery.assignments.length) this.#deliveries.shift();
      // After a suspension of the process, this thread can run before the poller has released the waiting jobs.
      if (!assignment || process.uptime() > delivery.expiresAtS || !this.#shared.claim(serial)) continue;
      const attempt = this.#runner.start(serial, assignment);
      // If the handler returns without waiting, its result is recorded before the next one can block the thread.
      if (attempt && !attempt.ended) await RESOLVED;
      if (attempt && !attempt.ended) await afterMicrotasks();
      if (performance.now() > sliceEnd) {
        await nextIteration();
        sliceEnd = performance.now() + TIME_SLICE_MS;
      }
    }
    this.#starting = false;
  }

  #finish(serial: number, outcome: Outcome<string>, inOrder: boolean): void {
    if (inOrder || outcome.outcome !== 'completed' || !this.#shared.writeResult(serial, outcome.result)) {
      this.#post({ type: 'outcome', serial, outcome });
    }
    // While more handlers are running or about to run, their reports can share a request.
    if (this.#deliveries.length > 0 || !this.#runner.isIdle) this.#notification ??= setImmediate(this.#notify);
    else this.#notify();
    this.#wake();
  }

  readonly #notify = (): void => {
    clearImmediate(this.#notification);
    this.#notification = undefined;
    this.#post({ type: 'results' });
  };
}

/** If it is called from a promise callback, it waits until all such callbacks, including new ones, have run. */
function afterMicrotasks(): Promise<void> {
  return new Promise((resolve) => {
    process.nextTick(resolve);
  });
}

function warn(message: string): void {
  console.error(`chronos: ${message}`);
}
