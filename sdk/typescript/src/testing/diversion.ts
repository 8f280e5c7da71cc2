// Diverts the requests of a client to the test helper in whose asynchronous context they are made.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Client } from '../client/client';
import type { Interceptor } from '../client/connection';
import type { Submitted } from '../client/submitter';
import { sharedByCopies } from '../common/copies';
import { ChronosError } from '../common/errors';
import { decode, camelCase } from '../common/json';
import type { JobRequest } from '../common/request';
import { problem } from '../common/validate';
import { warnOnce } from '../common/warnings';

/** The ids of the jobs that do not exist in a cluster start with this text. */
export const TEST_ID = 'jtest';

export interface Parent {
  jobId: string;
  fencingToken: number;
  key?: string;
}

/** The replacement for a cluster. It receives only valid jobs. `earlier` has the results of the call's earlier jobs. */
export interface Destination extends Pick<Interceptor, 'batches'> {
  submit(job: JobRequest, earlier: readonly Submitted[], parent: Parent | undefined): Submitted | Promise<Submitted>;
  /** Returns the response to another request, or undefined if it is not supported. */
  respond?(method: string, path: string, body: string): string | Promise<string> | undefined;
}

const state = sharedByCopies('diversions', () => ({
  storage: new AsyncLocalStorage<Diversion>(),
  active: new Set<Diversion>(),
  /** Orders the starts and ends of diversions. */
  clock: 0,
}));

/** Returns the reason for which a node would reject the request. A test can invent any ids for jobs and runs. */
function problemOf({ spec, ...fields }: { spec: JobRequest }): string | undefined {
  const real = (id: unknown): unknown => (Array.isArray(id) ? id.map(real) : typeof id === 'string' && /^[^#]/.test(id) ? 'j11' : id);
  return problem({ ...fields, spec: { ...spec, after: real(spec.after), afterRun: real(spec.afterRun), inBatch: real(spec.inBatch) } });
}

class Diversion implements Interceptor {
  readonly parent = state.storage.getStore();
  readonly startedAt = ++state.clock;
  endedAt = Infinity;
  private readonly pending = new Set<Promise<unknown>>();

  constructor(
    readonly client: Client,
    private readonly helper: string,
    readonly destination: Destination,
  ) {}

  get batches(): Interceptor['batches'] {
    return this.destination.batches;
  }

  track<T>(operation: () => Promise<T>): Promise<T> {
    const result = state.storage.run(this, operation);
    const forget = (): boolean => this.pending.delete(settled);
    const settled: Promise<unknown> = result.then(forget, forget);
    this.pending.add(settled);
    return result;
  }

  async submit(requests: readonly string[]): Promise<Submitted[]> {
    if (this.endedAt < Infinity) warnOnce(`a job was submitted after its ${this.helper} had returned; await the submit`);
    const results: Submitted[] = [];
    for (const text of requests) {
      const request = decode(text) as { spec: JobRequest };
      const reason = problemOf(request);
      const { spec, parent, ...fields } = camelCase(request) as typeof request & { parent?: Parent };
      const result = reason
        ? new ChronosError('INVALID_ARGUMENT', reason, '', 400)
        : this.destination.submit({ ...spec, ...fields }, results, parent);
      results.push(result instanceof Promise ? await result : result);
    }
    return results;
  }

  respond(method: string, path: string, body: string): string | Promise<string> {
    const response = this.destination.respond?.(method, path, body);
    if (response !== undefined) return response;
    throw new ChronosError('UNIMPLEMENTED', `${method} ${path} is not possible during ${this.helper}`);
  }

  async run(body: () => unknown): Promise<void> {
    state.active.add(this);
    try {
      await state.storage.run(this, body);
    } finally {
      while (this.pending.size > 0) await Promise.all(this.pending);
      this.endedAt = ++state.clock;
      state.active.delete(this);
    }
  }
}

/** Returns a diversion and those around it, from the innermost. */
function chainOf(innermost: Diversion | undefined): Diversion[] {
  const chain = [];
  for (let each = innermost; each; each = each.parent) chain.push(each);
  return chain;
}

function find(client: Client): Diversion | undefined {
  const own = chainOf(state.storage.getStore()).find((each) => each.client === client);
  if (own?.endedAt === Infinity) return own;
  // The code can run in a server that was started before the test, or by an earlier test.
  const candidates = [...state.active].filter((each) => each.client === client && each.startedAt > (own?.endedAt ?? 0));
  const chain = chainOf(candidates.at(-1));
  if (candidates.every((each) => chain.includes(each))) return chain[0] ?? own;
  const cause = 'several tests use capture() or eager() at the same time, and this call belongs to none of them';
  throw new ChronosError('FAILED_PRECONDITION', `${cause}; start its server inside the test, or run the tests in turn`);
}

/** Calls `body`, and waits for it and for the submits that it has started. These go to the destination. */
export function divert(client: Client, helper: string, destination: Destination, body: () => unknown): Promise<void> {
  client.connection.findInterceptor = () => find(client);
  return new Diversion(client, helper, destination).run(body);
}
