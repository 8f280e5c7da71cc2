// Sends submits in batches. A submit is the JSON text of a SubmitJobRequest's fields, without braces. If it has an
// idempotency key, that is its first field.
import { createHash, randomBytes } from 'node:crypto';
import { ChronosError } from './errors';

export interface Accepted {
  job_id: string;
  existing?: boolean;
  job_ids?: string[];
}

export type Submitted = Accepted | ChronosError;

interface BatchResponse {
  results: (Accepted & { code?: number; message: string })[];
}

/** Sends a POST request with retries, and returns the body of the response. */
type Post = (path: string, body: string) => Promise<string>;

const BATCH_JOBS_MAX = 1000;
const BATCH_CHARACTERS_MAX = 1 << 20;
const CONCURRENT_BATCHES_MAX = 4;
const CODES = (
  'OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED ' +
  'RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS ' +
  'UNAUTHENTICATED'
).split(' ');

/** Returns the index after the last submit that fits into a batch that begins at `start`. */
function batchEnd(submits: readonly string[], start: number): number {
  let end = start;
  for (let size = 0; end < submits.length && end - start < BATCH_JOBS_MAX; end++) {
    size += submits[end]?.length ?? 0;
    if (size > BATCH_CHARACTERS_MAX && end > start) break;
  }
  return end;
}

/** Returns the key of the job at `index` in a batch with `key`. The cluster stores a thousand of them as one key. */
export function batchKey(key: string, index: number): string {
  const hash = createHash('sha256').update(`${Math.floor(index / BATCH_JOBS_MAX)}:${key}`);
  return `batch-${hash.digest('hex').slice(0, 32)}-${index % BATCH_JOBS_MAX}`;
}

export class Submitter {
  private readonly waiting: string[] = [];
  private readonly callbacks: ((result: Submitted) => void)[] = [];
  /** A key that starts with "~auto:" expires early, and does not exempt its job from retention. */
  private readonly keyPrefix = `~auto:${randomBytes(12).toString('base64url')}`;
  private keys = 0;
  private senders = 0;

  constructor(private readonly post: Post) {}

  newKey(): string {
    return `${this.keyPrefix}${(this.keys++).toString(36)}`;
  }

  /** Returns the request for a submit that is sent on its own. It gets the key `key` unless it has one. */
  request(submit: string, key = this.newKey()): string {
    return submit.startsWith('"idempotency_key"') ? `{${submit}}` : `{"idempotency_key":"${key}",${submit}}`;
  }

  /** Submits one job. Concurrent calls share requests. */
  one(submit: string): Promise<Submitted> {
    return new Promise((resolve) => {
      this.waiting.push(submit);
      this.callbacks.push(resolve);
      if (this.waiting.length % BATCH_JOBS_MAX === 1 && this.senders < CONCURRENT_BATCHES_MAX) {
        this.senders++;
        queueMicrotask(() => void this.sendWaiting());
      }
    });
  }

  /** Submits jobs in order, in as many requests as their number and size require. */
  async many(submits: readonly string[]): Promise<Submitted[]> {
    const results: Submitted[] = [];
    while (results.length < submits.length) {
      const batch = await this.batch(submits.slice(results.length, batchEnd(submits, results.length)), true);
      results.push(...batch);
      const last = batch.at(-1);
      // If the cluster is unavailable, the remaining batches would each wait for it in turn.
      if (last instanceof ChronosError && /^(UNAVAILABLE|DEADLINE_EXCEEDED)$/.test(last.code)) {
        while (results.length < submits.length) results.push(last);
      }
    }
    return results;
  }

  /**
   * Sends one request. If the node rejects the request as a whole and `maySplit` is true, each half is sent on its own,
   * so that an invalid job does not affect the others.
   */
  batch(submits: readonly string[], maySplit: boolean): Promise<Submitted[]> {
    // The cluster stores the keys that differ only after the slash in one record.
    const key = this.newKey();
    const requests = submits.map((submit, i) => this.request(submit, `${key}/${i}`));
    return this.send(requests, maySplit);
  }

  private async send(requests: readonly string[], maySplit: boolean): Promise<Submitted[]> {
    try {
      if (requests.length === 1) return [JSON.parse(await this.post('/v1/jobs', requests.join())) as Accepted];
      const text = await this.post('/v1/jobs/batch', `{"jobs":[${requests.join()}]}`);
      const { results } = JSON.parse(text) as BatchResponse;
      return results.map((each) => (each.code ? new ChronosError(CODES[each.code] ?? 'UNKNOWN', each.message) : each));
    } catch (cause) {
      const error = cause instanceof ChronosError ? cause : new ChronosError('UNKNOWN', String(cause));
      const half = requests.length >> 1;
      if (!maySplit || half === 0 || ![400, 403, 413].includes(error.status)) return requests.map(() => error);
      return [...(await this.send(requests.slice(0, half), true)), ...(await this.send(requests.slice(half), true))];
    }
  }

  private async sendWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const count = batchEnd(this.waiting, 0);
      const callbacks = this.callbacks.splice(0, count);
      (await this.batch(this.waiting.splice(0, count), true)).forEach((result, i) => callbacks[i]?.(result));
    }
    this.senders--;
  }
}
