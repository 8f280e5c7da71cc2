// Sends requests to a cluster, and moves to the next node after a failure. Every request of the SDK is safe to repeat.
import { setTimeout as delay } from 'node:timers/promises';
import { Credentials, hasSavedLogin, resolveSources, type Sources } from './credentials';
import { ChronosError } from './errors';
import { type Address, header, Pool, type Response } from './http';
import { withUpgradeAdvice } from './release';
import type { ConnectionOptions } from './settings';

/** The connection options with their defaults. The object can be sent to another thread. */
export interface Settings extends Sources {
  addresses: Address[];
  /** Neither the options nor the environment contain an address. */
  isDefault: boolean;
}

const DEFAULT_PORT = 7400;
const LOGIN_ADVICE =
  '; the SDK does not read the credentials that `chronos login` saved, so set CHRONOS_ADDRESS and CHRONOS_TOKEN';
const TRY_MS_MAX = 10_000;
const TRY_MS_MIN = 1000;
/** A request is not repeated if less time remains, because its timeout would hide the previous error. */
export const RETRY_MS_MIN = 20;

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

/** Fills in the defaults from the environment. Throws if an option is invalid. */
export function resolveSettings(options: ConnectionOptions): Settings {
  const { token, tls } = resolveSources(options);
  const given = [options.address ?? process.env.CHRONOS_ADDRESS ?? []].flat().join().split(/[\s,]+/).filter(Boolean);
  if (options.address !== undefined && given.length === 0) {
    throw new ChronosError('INVALID_ARGUMENT', 'the address option is empty; use HOST:PORT or a URL');
  }
  const addresses = given.length > 0 ? given : [`127.0.0.1:${DEFAULT_PORT}`];
  const isDefault = given.length === 0;
  return { addresses: addresses.map((text) => parseAddress(text, tls !== undefined)), isDefault, token, tls };
}

/** An error after which the same request may succeed, on this node or another. */
export class Transient extends ChronosError {
  retryAfterMs = 0;
  /** The id of the job, if it was submitted and only waiting for it failed. */
  jobId: string | undefined;
}

/** @internal No node has responded. */
export class Unreachable extends Transient {}

/** Returns the remedy if a connection has failed with this code because a certificate has expired. */
function expiryAdvice(code: string): string {
  if (code === 'CERT_HAS_EXPIRED') return "; renew the node's certificate, or the copy of its CA in CHRONOS_TLS_CA";
  return code.endsWith('ALERT_CERTIFICATE_EXPIRED') ? "; renew this client's certificate" : '';
}

function errorOf({ status, head, parts }: Response, address: Address): ChronosError {
  const body = parts.join('');
  let problem: Partial<Record<'code' | 'detail' | 'reason' | 'job_id' | 'holder_id' | 'existing_job_id', string>> = {};
  try {
    if (header(head, 'content-type')?.includes('json')) problem = { ...(JSON.parse(body) as object) };
  } catch {
    // The body is reported as text below.
  }
  if (status === 413 && !problem.detail) {
    const message = `the request is too large for ${address.authority}; pass large data by reference`;
    return new ChronosError('RESOURCE_EXHAUSTED', message, '', status);
  }
  const text = body.slice(0, 200).replace(/\s+/g, ' ').trim();
  const foreign = `${address.authority}${address.prefix}: status ${status} is not from the Chronos API: ${text}`;
  const [{ reason = '' }, detail] = [problem, withUpgradeAdvice(problem.detail ?? foreign)];
  const isTransient = status >= 500 ? status !== 501 : status === 408 || (status === 429 && reason !== 'guessing');
  const code = problem.code ?? (isTransient ? 'UNAVAILABLE' : 'UNKNOWN');
  if (!isTransient || reason === 'queue-full') {
    return new ChronosError(code, detail, reason, status, problem.holder_id, problem.existing_job_id);
  }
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
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await delay(ms, undefined, { signal }).catch(() => undefined);
  signal?.throwIfAborted();
}

export class Transport {
  readonly credentials: Credentials;
  readonly addresses: Address[];
  private readonly isDefault: boolean;
  private pools: Pool[] = [];
  /** The pools use this version of the credentials. */
  private version = 0;
  private current = 0;

  constructor(settings: Settings) {
    this.addresses = settings.addresses;
    this.isDefault = settings.isDefault;
    this.credentials = new Credentials(settings);
  }

  /** Sends a request once and returns the body of the response. After a failure, the next request uses another node. */
  async send(method: string, path: string, body: string, timeoutMs: number, signal?: AbortSignal): Promise<string> {
    return (await this.sendForParts(method, path, body, timeoutMs, signal)).join('');
  }

  /** Does the same as `send`, but returns `Response.parts`. */
  async sendForParts(method: string, path: string, body: string, timeoutMs: number, signal?: AbortSignal): Promise<string[]> {
    signal?.throwIfAborted();
    const pool = this.pool(this.current);
    const { current: index, version } = this;
    const startedAt = performance.now();
    let error: ChronosError;
    try {
      const response = await pool.request(method, path, body, timeoutMs, signal);
      if (response.status < 300 && response.parts[0]?.startsWith('{')) return response.parts;
      error = errorOf(response, pool.address);
    } catch (cause) {
      signal?.throwIfAborted();
      const { message, code } = cause as NodeJS.ErrnoException;
      const problem = `cannot reach ${pool.address.authority}: ${message || String(code)}`;
      error = new Unreachable('UNAVAILABLE', problem + expiryAdvice(String(code)) + this.addressAdvice());
      pool.close();
    }
    if (error.status === 401 || error.status === 403) {
      // The token may have been replaced and revoked since its file was last read.
      this.credentials.refresh(true);
      const leftMs = timeoutMs - (performance.now() - startedAt);
      if (version !== this.credentials.version) return this.sendForParts(method, path, body, leftMs, signal);
    }
    if (error.status === 401 && !this.credentials.token && hasSavedLogin()) {
      error = new ChronosError(error.code, error.message + LOGIN_ADVICE, error.reason, error.status);
    }
    if (error instanceof Transient && error.status !== 429) this.skip(index);
    throw error;
  }

  /** Passes the body of a stream to `consume`, and returns when the node ends or rejects it. */
  async stream(path: string, timeoutMs: number, signal: AbortSignal, consume: (data: Buffer) => void): Promise<void> {
    await this.pool(this.current).request('GET', path, '', timeoutMs, signal, consume);
  }

  /** Returns the pool of an address, with the current credentials. */
  pool(index: number): Pool {
    this.credentials.refresh();
    if (this.version !== this.credentials.version) this.replacePools();
    const pool = this.pools[index];
    if (!pool) throw new ChronosError('INVALID_ARGUMENT', 'no address is configured');
    return pool;
  }

  /** Moves on from a node, unless a concurrent request has already done so. */
  skip(index = this.current): void {
    if (index === this.current) this.current = (index + 1) % this.addresses.length;
  }

  /**
   * Calls `once` until it succeeds, fails permanently, or the deadline has passed. Its arguments are the time limit for
   * one try, which leaves time for other nodes, and the time until the deadline.
   */
  async retry<T>(
    deadline: number,
    signal: AbortSignal | undefined,
    once: (tryMs: number, leftMs: number) => Promise<T>,
  ): Promise<T> {
    let leftMs = deadline - performance.now();
    if (leftMs <= 0) throw new Transient('DEADLINE_EXCEEDED', 'the call timed out before its request could be sent');
    const tryMs = Math.min(Math.max(leftMs / 4, TRY_MS_MIN), TRY_MS_MAX);
    let response = '';
    for (let failures = 1; ; failures++) {
      try {
        return await once(Math.min(tryMs, leftMs), leftMs);
      } catch (error) {
        if (!(error instanceof Transient)) throw error;
        const delayMs = Math.max(backoffMs(failures, 1000), error.retryAfterMs);
        await sleep(Math.max(0, Math.min(delayMs, deadline - performance.now())), signal);
        leftMs = deadline - performance.now();
        if (!(error instanceof Unreachable)) response = error.message;
        if (leftMs >= RETRY_MS_MIN) continue;
        // The cause of an outage can be in the response of an earlier node.
        throw response && error instanceof Unreachable ? new Unreachable(error.code, `${error.message}; the last response was: ${response}`) : error;
      }
    }
  }

  /** Closes the idle connections. */
  close(): void {
    for (const pool of this.pools) pool.close();
  }

  /** Returns a suffix for the message about an unreachable node, if the configured addresses may be the cause. */
  private addressAdvice(): string {
    if (this.addresses.length > 1) return '';
    if (!this.isDefault) {
      return '; no other address is configured, so if the cluster has more nodes, list them all for failover';
    }
    return hasSavedLogin() ? LOGIN_ADVICE : '; this is the default address, and CHRONOS_ADDRESS selects another';
  }

  private replacePools(): void {
    const { token, secureContext, version } = this.credentials;
    const headers = `Prefer: null-retry=none, return=minimal\r\n${token && `Authorization: Bearer ${token}\r\n`}`;
    for (const pool of this.pools) pool.retire();
    this.pools = this.addresses.map((address) => new Pool(address, headers, secureContext));
    this.version = version;
  }
}
