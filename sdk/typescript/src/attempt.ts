// One attempt in the process that runs its handler.
import type { Context, Outcome } from './context';
import { current } from './current';
import { type StopCause, Stopped } from './errors';
import { camelCase } from './json';
import { Leftovers } from './leftovers';
import { encodeProgress, outcomeOfError } from './outcome';
import type { Registry } from './registry';
import type { Assignment, AttemptEvent } from './shared';

/** The services that an attempt needs from its worker. */
export interface Link {
  post(event: AttemptEvent): void;
  /** Delivers the pending requests to stop, without waiting for the event loop. */
  readStops(): void;
  log(message: string): void;
}

class AttemptContext implements Context {
  readonly jobId: string;
  readonly attempt: number;
  readonly failures: number;
  readonly fencingToken: number;
  readonly task: string;
  readonly queue: string;
  readonly schedule: string;
  readonly tickMs: number;
  readonly input: unknown;
  readonly inputs: Record<string, unknown>;
  readonly upstreamFailures: Context['upstreamFailures'];
  readonly params: Record<string, string>;
  readonly step: string;
  readonly runId: string;
  readonly traceparent: string;
  readonly tracestate: string;
  readonly #owner: Attempt;

  constructor(assignment: Assignment, owner: Attempt) {
    this.#owner = owner;
    this.jobId = assignment.attempt.job_id;
    this.attempt = assignment.attempt.attempt;
    this.failures = assignment.failures ?? 0;
    this.fencingToken = assignment.attempt.fencing_token;
    this.task = assignment.task;
    this.queue = assignment.queue;
    this.schedule = assignment.schedule ?? '';
    this.tickMs = assignment.tick_ms ?? 0;
    this.input = assignment.input ?? null;
    this.inputs = assignment.inputs ?? {};
    this.upstreamFailures = camelCase(assignment.upstream_failures ?? []) as Context['upstreamFailures'];
    this.params = assignment.params ?? {};
    this.step = assignment.step ?? '';
    this.runId = assignment.run_id ?? '';
    this.traceparent = assignment.traceparent ?? '';
    this.tracestate = assignment.tracestate ?? '';
  }

  get signal(): AbortSignal {
    return this.#owner.signal;
  }

  // These two are properties, so that a handler can destructure its context.
  readonly throwIfStopped = (): void => {
    this.#owner.throwIfStopped();
  };

  readonly progress = (fraction: number, text = ''): void => {
    this.#owner.progress(fraction, text);
  };
}

export class Attempt {
  readonly context: Context;
  /** This is true once the handler has returned or thrown. */
  returned = false;
  /** This is true if the attempt has posted output, which its outcome must not overtake. */
  hasOutput = false;
  private ended = false;
  private started: Leftovers | undefined;
  /** It is created on demand, because it costs more than the rest of a short attempt. */
  private controller: AbortController | undefined;
  /** Ends the wait for the handler. It is set only during that wait. */
  private reject: ((error: unknown) => void) | undefined;
  private lastProgress = '';
  private waits = 0;

  constructor(
    readonly serial: number,
    assignment: Assignment,
    readonly link: Link,
    private readonly capturesLogs: boolean,
  ) {
    this.context = new AttemptContext(assignment, this);
  }

  get signal(): AbortSignal {
    return (this.controller ??= new AbortController()).signal;
  }

  /** The subprocesses and threads that the handler has started. It is undefined once the attempt has ended. */
  get leftovers(): Leftovers | undefined {
    return this.ended ? undefined : (this.started ??= new Leftovers());
  }

  /** This is true if the handler was interrupted, so that some of its work may still be in progress. */
  get wasInterrupted(): boolean {
    return this.controller?.signal.aborted ?? false;
  }

  /** Runs the handler with its middleware. The promise is never rejected. */
  async run(registry: Registry): Promise<Outcome<string>> {
    const { context } = this;
    try {
      const result = await current.run({ context, attempt: this }, () => registry.execute(context, this.invoke));
      return { outcome: 'completed', result };
    } catch (error) {
      return outcomeOfError(error);
    } finally {
      this.ended = true;
      if (this.wasInterrupted) this.started?.end();
    }
  }

  /** Ends the subprocesses and threads that the handler has left running. Returns true if there were any. */
  endLeftovers(): boolean {
    return this.started?.end() ?? false;
  }

  /** Asks the handler to stop. */
  stop(cause: StopCause): void {
    this.abort(new Stopped(cause));
  }

  /** Stops waiting for a handler that was asked to stop. */
  abandon(cause: StopCause): void {
    this.stop(cause);
    this.reject?.(this.signal.reason);
    this.endLeftovers();
  }

  /** Fails the attempt with an error that its handler did not catch. Returns false if the handler has ended. */
  fail(error: unknown): boolean {
    if (!this.reject) return false;
    this.reject(error);
    this.abort(error);
    return true;
  }

  throwIfStopped(): void {
    this.link.readStops();
    this.controller?.signal.throwIfAborted();
  }

  progress(fraction: number, text: string): void {
    const progress = encodeProgress(fraction, text);
    const previous = this.lastProgress;
    this.lastProgress = `${progress.done_milli} ${progress.text}`;
    if (this.lastProgress !== previous) this.link.post({ type: 'progress', serial: this.serial, progress });
  }

  /** Adds text to the job's output. */
  write(text: string): void {
    if (this.ended || !this.capturesLogs) return;
    this.hasOutput = true;
    this.link.post({ type: 'output', serial: this.serial, text });
  }

  /** Records that the handler waits for another job until the promise settles. */
  async waitFor<T>(promise: Promise<T>): Promise<T> {
    if (this.waits++ === 0) this.link.post({ type: 'waiting', serial: this.serial, waiting: true });
    try {
      return await promise;
    } finally {
      if (--this.waits === 0) this.link.post({ type: 'waiting', serial: this.serial, waiting: false });
    }
  }

  private abort(reason: unknown): void {
    const controller = (this.controller ??= new AbortController());
    // An exception in one of the signal's listeners belongs to this attempt.
    current.run({ context: this.context, attempt: this }, () => {
      controller.abort(reason);
    });
  }

  private readonly invoke = (handler: () => unknown): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const fail = (error: unknown): void => {
        this.returned = true;
        this.reject = undefined;
        // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- A handler can throw any value.
        reject(error);
      };
      const succeed = (result: unknown): void => {
        this.returned = true;
        // Node.js reports the handler's unhandled rejections before it runs this callback.
        setImmediate(() => {
          this.reject = undefined;
          if (this.wasInterrupted) fail(this.signal.reason);
          else resolve(result);
        });
      };
      this.reject = fail;
      try {
        this.controller?.signal.throwIfAborted();
        Promise.resolve(handler()).then(succeed, fail);
      } catch (error) {
        fail(error);
      }
    });
}
