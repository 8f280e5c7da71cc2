// The options that select a cluster and the credentials for it, and the check of option names.

/** Certificates and keys, as PEM text or as files. A file is read again when it changes. */
export interface TlsOptions {
  /** The trusted CAs. The default is the CAs of Node.js. */
  ca?: string | undefined;
  /** The client's certificate. */
  cert?: string | undefined;
  /** The key of the client's certificate. */
  key?: string | undefined;
  caFile?: string | undefined;
  certFile?: string | undefined;
  keyFile?: string | undefined;
}

export interface ConnectionOptions {
  /**
   * The nodes, as "HOST:PORT" or as URLs, in an array or separated by commas. The default is CHRONOS_ADDRESS, or else
   * "127.0.0.1:7400".
   */
  address?: string | readonly string[] | undefined;
  /** The default is CHRONOS_TOKEN. */
  token?: string | undefined;
  /** The token is in this file, which is read again when it changes. The default is CHRONOS_TOKEN_FILE. */
  tokenFile?: string | undefined;
  /** Enables TLS. The default is the files that CHRONOS_TLS_CA, CHRONOS_TLS_CERT and CHRONOS_TLS_KEY name. */
  tls?: TlsOptions | undefined;
}

/**
 * @internal Throws unless `options` is an object with only these fields. JavaScript callers have no type check. The error does not
 * mention the fields in `unlisted`.
 */
export function checkOptions<Options>(what: string, options: Options, names: readonly (keyof Options)[], unlisted: readonly (keyof Options)[] = []): void {
  const remedy = `the options are ${names.join(', ')}`;
  if (typeof options !== 'object' || options === null) {
    throw new TypeError(`the options of ${what} must be an object; ${remedy}`);
  }
  const unknown = Object.keys(options).find((name) => !names.includes(name as keyof Options) && !unlisted.includes(name as keyof Options));
  if (unknown !== undefined) throw new TypeError(`${unknown} is not an option of ${what}; ${remedy}`);
}
