// Wakes waits when their jobs finish. One event stream covers many jobs.
//
// A stream starts at the log index of the waits' last reads, so it misses no event. A wait reads its job again whenever it is
// woken. If a stream fails, all its waits are woken, and their reads select another node or throw the error.
import type { JobState } from '../common/schema';
import { sleep } from '../common/transport';
import type { Connection } from './connection';

const STREAMS_MAX = 64;
/** Their ids fit in a URL of 8 KiB. */
const JOBS_PER_STREAM = 300;
const STREAM_MS = 10_000;
/** After a job was added, others can join it for this long for each job of the group, whose stream is then replaced. */
const GATHER_MS = 0.15;
const FAILURE_MS = 500;
/** After a failure, each job lengthens the delay by this much, which bounds the rate of reads. */
const READ_MS = 2;
const MESSAGE = /^id: (\d+)(?:\ndata: (.*))?$/gm;

export function isFinished(job: { state: JobState }): boolean {
  return job.state !== 'JOB_STATE_PENDING' && job.state !== 'JOB_STATE_RUNNING';
}

/** The waits that share one stream. */
class Group {
  readonly waiters = new Map<string, Set<() => void>>();
  readonly #closed = new AbortController();
  /** The stream has delivered the events up to this index. */
  #index = Infinity;
  /** The oldest read of a job that the stream does not cover yet. */
  #addedIndex = Infinity;
  #onAdd: (() => void) | undefined;

  constructor(private readonly connection: Connection) {}

  add(id: string, index: number, wake: () => void): void {
    this.waiters.set(id, (this.waiters.get(id) ?? new Set<() => void>()).add(wake));
    this.#addedIndex = Math.min(this.#addedIndex, index);
    this.#onAdd?.();
  }

  close(): void {
    this.#closed.abort();
  }

  /** Runs until the last wait has left. */
  async run(mayStream: boolean): Promise<void> {
    const { signal } = this.#closed;
    let probeAt = performance.now() + STREAM_MS;
    while (mayStream && this.waiters.size > 0 && (await this.#stream())) {
      if (performance.now() < probeAt) continue;
      // A node without a majority sends no events, but fails a read.
      probeAt = performance.now() + STREAM_MS;
      this.#wake(this.waiters.keys().next().value ?? '');
    }
    if (signal.aborted) return;
    await sleep(mayStream ? FAILURE_MS + this.waiters.size * READ_MS : STREAM_MS, signal).catch(() => undefined);
    for (const id of this.waiters.keys()) this.#wake(id);
  }

  #wake(id: string): void {
    for (const wake of this.waiters.get(id) ?? []) wake();
  }

  /** Receives events until the stream must be replaced. Returns false if it has failed. */
  async #stream(): Promise<boolean> {
    [this.#index, this.#addedIndex] = [Math.min(this.#index, this.#addedIndex), Infinity];
    const path = `/v1/jobs/events?after_index=${this.#index}&job_ids=${[...this.waiters.keys()].join('&job_ids=')}`;
    const outdated = new AbortController();
    const end = (): void => {
      outdated.abort();
    };
    const timer = setTimeout(end, STREAM_MS);
    const stream = { isOpen: false, rest: '' };
    let gathering: NodeJS.Timeout | undefined;
    const gather = (): void => {
      if (stream.isOpen && this.#addedIndex < Infinity) gathering ??= setTimeout(end, this.waiters.size * GATHER_MS);
    };
    const consume = (data: Buffer): void => {
      const messages = (stream.rest + data.toString('latin1')).split('\n\n');
      stream.rest = messages.pop() ?? '';
      for (const [, index, json] of messages.join('\n').matchAll(MESSAGE)) {
        const { events = [] } = JSON.parse(json ?? '{}') as { events?: { job_id: string; to: JobState }[] };
        for (const event of events) if (isFinished({ state: event.to })) this.#wake(event.job_id);
        this.#index = Number(index);
        stream.isOpen = true;
      }
      gather();
    };
    this.#onAdd = gather;
    this.#closed.signal.addEventListener('abort', end);
    try {
      await this.connection.transport.stream(path, 2 * STREAM_MS, outdated.signal, consume);
      return false;
    } catch {
      return stream.isOpen && outdated.signal.aborted;
    } finally {
      clearTimeout(timer);
      clearTimeout(gathering);
      this.#onAdd = undefined;
      this.#closed.signal.removeEventListener('abort', end);
    }
  }
}

/** @internal */
export class Streams {
  readonly #groups = new Set<Group>();

  constructor(private readonly connection: Connection) {}

  /** Returns when a job that was unfinished at the log index must be read again, or at the latest at the time `until`. */
  follow(id: string, index: number, until: number, signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    const existing = this.#groups.values().find((each) => each.waiters.size < JOBS_PER_STREAM);
    const group = existing ?? new Group(this.connection);
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', wake);
        group.waiters.get(id)?.delete(wake);
        if (!group.waiters.get(id)?.size) group.waiters.delete(id);
        if (group.waiters.size === 0 && this.#groups.delete(group)) group.close();
        resolve();
      };
      const timer = setTimeout(wake, Math.max(0, Math.min(until - performance.now(), 2 ** 31 - 1)));
      signal?.addEventListener('abort', wake);
      group.add(id, index, wake);
      if (!existing) void group.run(this.#groups.add(group).size <= STREAMS_MAX);
    });
  }
}
