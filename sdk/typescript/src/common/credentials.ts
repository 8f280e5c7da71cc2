// Reads the token and the certificates, and reads their files again so that they can be replaced at run time.
import { existsSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { createSecureContext, type SecureContext } from 'node:tls';
import { ChronosError } from './errors';
import type { ConnectionOptions, TlsOptions } from './settings';

/** A value, or the absolute path of the file that contains it. */
export type Source = string | { path: string };

export interface Sources {
  token: Source;
  tls: Record<'ca' | 'cert' | 'key', Source | undefined> | undefined;
}

const CHECK_INTERVAL_MS = 1000;

function sourceOf(value: string | undefined, path: string | undefined): Source | undefined {
  return value ?? (path ? { path: resolve(path) } : undefined);
}

function read(source: Source): string {
  if (typeof source === 'string') return source;
  try {
    const text = readFileSync(source.path, 'utf8');
    if (!text.trim()) throw new Error('the file is empty');
    return text;
  } catch (error) {
    throw new ChronosError('INVALID_ARGUMENT', `cannot read ${source.path}: ${(error as Error).message}`);
  }
}

/** Returns the token without surrounding white space. Throws if it is unreadable or cannot be sent in a header. */
function readToken(source: Source): string {
  const token = read(source).trim();
  if (!/[^!-~]/.test(token)) return token;
  const remedy = isFile(source) ? `; ${source.path} must contain only the token, in ASCII or UTF-8` : '';
  throw new ChronosError('INVALID_ARGUMENT', `the token contains invalid characters${remedy}`);
}

/** Returns the source that the options select, or undefined if they have neither a token nor a file. */
export function tokenSource(options: Pick<ConnectionOptions, 'token' | 'tokenFile'>): Source | undefined {
  return sourceOf(options.token, options.tokenFile);
}

function tlsFromEnvironment(): TlsOptions | undefined {
  const { CHRONOS_TLS_CA: caFile, CHRONOS_TLS_CERT: certFile, CHRONOS_TLS_KEY: keyFile } = process.env;
  return [caFile, certFile, keyFile].some(Boolean) ? { caFile, certFile, keyFile } : undefined;
}

/** Fills in the defaults from the environment, where an empty value means unset. */
export function resolveSources(options: ConnectionOptions): Sources {
  const { CHRONOS_TOKEN: token, CHRONOS_TOKEN_FILE: tokenFile } = process.env;
  const tls = options.tls ?? tlsFromEnvironment();
  const source = tokenSource(options) ?? sourceOf(token === '' ? undefined : token, tokenFile) ?? '';
  return {
    token: isFile(source) ? source : readToken(source),
    tls: tls && {
      ...tls,
      ca: sourceOf(tls.ca, tls.caFile),
      cert: sourceOf(tls.cert, tls.certFile),
      key: sourceOf(tls.key, tls.keyFile),
    },
  };
}

/** Returns true if `chronos login` has saved credentials for the CLI. */
export function hasSavedLogin(): boolean {
  const { XDG_CONFIG_HOME: config, HOME: home = '' } = process.env;
  return existsSync(`${config?.startsWith('/') ? config : `${home}/.config`}/chronos/login`);
}

export class Credentials {
  token = '';
  secureContext: SecureContext | undefined;
  /** This number increases whenever the credentials change. */
  version = 0;
  private pem = '';
  private checkedAt = performance.now();
  private problem = '';
  private readonly hasFiles: boolean;

  /** Throws if a file is unreadable or invalid. */
  constructor(private readonly sources: Sources) {
    const { token, tls } = sources;
    this.hasFiles = [token, tls?.ca, tls?.cert, tls?.key].some((source) => isFile(source));
    this.load();
  }

  /** Reads the files again, at most once a second unless `now` is true. */
  refresh(now = false): void {
    if (!this.hasFiles || (!now && performance.now() - this.checkedAt < CHECK_INTERVAL_MS)) return;
    this.checkedAt = performance.now();
    try {
      this.load();
      this.problem = '';
    } catch (error) {
      // A file can be half written, or a certificate can be newer than its key.
      const { message } = error as Error;
      if (message !== this.problem) process.emitWarning(`chronos: keeping the previous credentials: ${message}`);
      this.problem = message;
    }
  }

  private load(): void {
    const { tls } = this.sources;
    const token = readToken(this.sources.token);
    const [ca, cert, key] = [tls?.ca, tls?.cert, tls?.key].map((source) => (isFile(source) ? read(source) : source));
    const pem = [ca, cert, key].join();
    if (token === this.token && pem === this.pem) return;
    if (pem !== this.pem) this.secureContext = tls && createSecureContext({ ...tls, ca, cert, key });
    this.token = token;
    this.pem = pem;
    this.version++;
  }
}

export function isFile(source: Source | undefined): source is { path: string } {
  return typeof source === 'object' && 'path' in source;
}
