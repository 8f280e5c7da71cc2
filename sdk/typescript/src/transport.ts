// Sends requests to a cluster, and moves to the next node after a failure. Every request of the SDK is safe to repeat.
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';
import { ChronosError } from './errors';
import { type Address, header, Pool, type Response } from './http';
import type { ConnectionOptions, TlsOptions } from './settings';

/** The connection options with their defaults. The object can be sent to another thread. */
export interface Settings {
  addresses: Address[];
  token: string;
  tls: TlsOptions | undefined;
}

const DEFAULT_PORT = 7400;
const TRY_MS_MAX = 10_000;
const TRY_MS_MIN = 1000;

function parseAddress(text: string, secure: boolean): Address {
  const hasScheme = text.includes('://');
  const invalid = (why: string): Error => new ChronosError('INVALID_ARGUMENT', `address "${text}" ${why}`);
  let url: URL;
  try {
    url = new URL(hasScheme ? text : `${secure ? 'https' : 'http'}://${text}`);
  } catch {
    throw invalid('is invalid; use HOST:PORT or a URL');
  }
  if (!/^https?:$/.test(url.protocol)) throw invalid('must start with http:// or https://');
  if (url.username || url.password) {
    // The message omits the address, because it contains a password.
    throw new ChronosError('INVALID_ARGUMENT', 'an address cannot contain credentials; use the option token');
  }
  if (secure && url.protocol === 'http:') throw invalid('is unencrypted, but TLS is configured; use https://');
  const schemePort = url.protocol === 'https:' ? 443 : 80;
  return {
    host: url.hostname.replace(/^\[|\]$/g, ''),
    // URL omits a port that is the default of the scheme.
    port: Number(url.port) || (hasScheme || /:\d+$/.test(text) ? schemePort : DEFAULT_PORT),
    authority: url.host,
    prefix: url.pathname.replace(/\/$/, ''),
    secure: url.protocol === 'https:',
  };
}

function tlsFromEnvironment(): TlsOptions | undefined {
  const [ca, cert, key] = ['CHRONOS_TLS_CA', 'CHRONOS_TLS_CERT', 'CHRONOS_TLS_KEY'].map((name) => {
    const path = process.env[name];
    try {
      return path ? readFileSync(path, 'utf8') : undefined;
    } catch (error) {
      throw new ChronosError('INVALID_ARGUMENT', `cannot read the file in ${name}: ${(error as Error).message}`);
    }
  });
  return (ca ?? cert ?? key) === undefined ? undefined : { ca, cert, key };
}

/** Returns the token without surrounding white space. Throws if it cannot be sent in a header. */
export function checkToken(text: string): string {
  const token = text.trim();
  if (/[^!-~]/.test(token)) throw new ChronosError('INVALID_ARGUMENT', 'the token contains invalid characters');
  return token;
}

/** Fills in the defaults from the environment. Throws if an option is invalid. */
export function resolveSettings(options: ConnectionOptions): Settings {
  const tls = options.tls ?? tlsFromEnvironment();
  const token = checkToken(options.token ?? process.env.CHRONOS_TOKEN ?? '');
  const given = [options.address ?? process.env.CHRONOS_ADDRESS ?? []].flat().join().split(/[\s,]+/).filter(Boolean);
  if (options.address !== undefined && given.length === 0) {
    throw new ChronosError('INVALID_ARGUMENT', 'the address option is empty; use HOST:PORT or a URL');
  }
  const addresses = given.length > 0 ? given : [`127.0.0.1:${DEFAULT_PORT}`];
  return { addresses: addresses.map((text) => parseAddress(text, tls !== undefined)), token, tls };
}

/** An error after which the same request may succeed, on this node or another. */
export class Transient extends ChronosError {
  retryAfterMs = 0;
  /** The id of the job, if it was submitted and only waiting for it failed. */
  jobId: string | undefined;
}

function errorOf({ status, head, body }: Response, address: Address): ChronosError {
  let problem: { code?: string; detail?: string; reason?: string; job_id?: string } = {};
  try {
    if (header(head, 'content-type')?.includes('json')) problem = { ...(JSON.parse(body) as object) };
  } catch {
    // The body is reported as text below.
  }
  const text = body.slice(0, 200).replace(/\s+/g, ' ').trim();
  const foreign = `${address.authority}${address.prefix}: status ${status} is not from the Chronos API: ${text}`;
  const { reason = '', detail = foreign } = problem;
  const isTransient = status >= 500 ? status !== 501 : status === 408 || (status === 429 && reason !== 'guessing');
  const code = problem.code ?? (isTransient ? 'UNAVAILABLE' : status === 413 ? 'RESOURCE_EXHAUSTED' : 'UNKNOWN');
  if (!isTransient || reason === 'queue-full') return new ChronosError(code, detail, reason, status);
  const error = new Transient(code, detail, reason, status);
  if (status === 429) error.retryAfterMs = 1000 * Number(header(head, 'retry-after')) || 0;
  error.jobId = problem.job_id;
  return error;
}

/** Returns the delay after a number of consecutive failures. The first repetition is immediate. */
export function backoffMs(failures: number, maxMs: number): number {
  return failures <= 1 ? 0 : Math.min(10 * 2 ** failures, maxMs) * (0.5 + Math.random() / 2);
}

/** Waits. If the signal is aborted, the promise is rejected with its reason. */
async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await delay(ms, undefined, { signal }).catch(() => undefined);
  signal?.throwIfAborted();
}

export class Transport {
  private readonly pools: Pool[];
  private current = 0;

  constructor({ addresses, token, tls }: Settings) {
    const headers = `Prefer: return=minimal\r\n${token && `Authorization: Bearer ${token}\r\n`}`;
    const context = tls && createSecureContext(tls);
    this.pools = addresses.map((address) => new Pool(address, headers, context));
  }

  /** Sends a request once and returns the body of the response. After a failure, the next request uses another node. */
  async send(method: string, path: string, body: string, timeoutMs: number, signal?: AbortSignal): Promise<string> {
    signal?.throwIfAborted();
    const index = this.current;
    const pool = this.pools[index];
    if (!pool) throw new ChronosError('INVALID_ARGUMENT', 'no address is configured');
    let error: ChronosError;
    try {
      const response = await pool.request(method, path, body, timeoutMs, signal);
      if (response.status < 300 && response.body.startsWith('{')) return response.body;
      error = errorOf(response, pool.address);
    } catch (cause) {
      signal?.throwIfAborted();
      const { message, code } = cause as NodeJS.ErrnoException;
      error = new Transient('UNAVAILABLE', `cannot reach ${pool.address.authority}: ${message || String(code)}`);
      pool.close();
    }
    if (error instanceof Transient && error.status !== 429) this.skip(index);
    throw error;
  }

  /** Moves on from a node, unless a concurrent request has already done so. */
  skip(index = this.current): void {
    if (index === this.current) this.current = (index + 1) % this.pools.length;
  }

  /**
   * Calls `once` until it succeeds, fails permanently, or has failed for `retryMs`. Its argument is the time limit for
   * one try, which leaves time for other nodes.
   */
  async retry<T>(retryMs: number, signal: AbortSignal | undefined, once: (tryMs: number) => Promise<T>): Promise<T> {
    const deadline = performance.now() + retryMs;
    const tryMs = Math.min(Math.max(retryMs / 4, TRY_MS_MIN), TRY_MS_MAX);
    for (let failures = 1; ; failures++) {
      try {
        return await once(tryMs);
      } catch (error) {
        if (!(error instanceof Transient)) throw error;
        const leftMs = deadline - performance.now();
        if (leftMs <= 0 && failures >= this.pools.length) throw error;
        await sleep(Math.max(0, Math.min(Math.max(backoffMs(failures, 1000), error.retryAfterMs), leftMs)), signal);
      }
    }
  }

  /** Closes the idle connections. */
  close(): void {
    for (const pool of this.pools) pool.close();
  }
}
