// A minimal HTTP/1.1 client with persistent connections. It replaces node:http, whose CPU time per request would be a
// large part of a short job's latency. It never requests compression and has one request per connection at a time.
import * as net from 'node:net';
import * as tls from 'node:tls';

export interface Address {
  host: string;
  port: number;
  /** The value of the Host header. */
  authority: string;
  /** The path prefix of a reverse proxy, without a trailing slash. */
  prefix: string;
  secure: boolean;
}

export interface Response {
  status: number;
  /** The status line and the headers, in lower case. */
  head: string;
  /**
   * The body, in parts that end at line breaks. V8 allocates and collects a few long strings much more slowly than many
   * short ones, and stores a whole string with two bytes for each character if one character needs that.
   */
  parts: string[];
}

const HEAD_BYTES_MAX = 65536;
/** All unencrypted connections of a thread read into this buffer, which bypasses the stream of the socket. */
const READ_BUFFER = Buffer.allocUnsafeSlow(256 * 1024);
/** A part of a body ends at the first line break after this many bytes. */
export const PART_BYTES = 8192;
/** A longer body of a request is encoded into a buffer that is reused. */
const JOINED_CHARACTERS_MAX = 65536;
const SPARE_BYTES_MAX = 8 << 20;
const IDLE_CONNECTIONS_MAX = 128;
const IDLE_MS_MAX = 30_000;

/** Returns the value of a header in `Response.head`. */
export function header(head: string, name: string): string | undefined {
  const start = head.indexOf(`\r\n${name}:`);
  return start < 0 ? undefined : head.slice(start + name.length + 3, head.indexOf('\r\n', start + 2)).trim();
}

/** The thread keeps one buffer for large bodies, because new ones cause page faults and full garbage collections. */
let spare: Buffer | undefined;

/** Returns a buffer of at least this size, which belongs to the caller until it calls `releaseBuffer`. */
function acquireBuffer(bytes: number): Buffer {
  const found = spare;
  if (!found || found.length < bytes) return Buffer.allocUnsafeSlow(2 ** Math.ceil(Math.log2(bytes)));
  spare = undefined;
  return found;
}

function releaseBuffer(buffer: Buffer): void {
  if (buffer.length > (spare?.length ?? 0) && buffer.length <= SPARE_BYTES_MAX) spare = buffer;
}

function partsOf(body: Buffer): string[] {
  if (body.length <= PART_BYTES) return [body.toString()];
  const parts: string[] = [];
  for (let start = 0, end; start < body.length; start = end) {
    end = body.indexOf(10, start + PART_BYTES) + 1 || body.length;
    parts.push(body.toString('utf8', start, end));
  }
  return parts;
}

export type Consumer = (data: Buffer) => void;

/** Parses one response incrementally. */
export class Parser {
  head = '';
  private status = 0;
  private framing: 'length' | 'chunked' | 'close' = 'close';
  /** The number of bytes that remain of the body or of the current chunk. */
  private remaining = 0;
  private inTrailer = false;
  private partialLine: Buffer | undefined;
  /** If the body does not arrive in one piece, the first `length` bytes of this buffer collect it. */
  private buffer: Buffer | undefined;
  private length = 0;

  /** If the status is 200, `consume` receives the pieces of a streamed body, which the response then omits. */
  constructor(private readonly consume?: Consumer) {}

  /** Returns the response if the end of the connection completes it. */
  close(): Response | undefined {
    return this.head && this.framing === 'close' ? this.collected() : undefined;
  }

  /** Consumes data, which the caller may then overwrite. Returns the response if it is complete, and throws if it is malformed. */
  push(input: Buffer): Response | undefined {
    const data = this.partialLine ? Buffer.concat([this.partialLine, input]) : input;
    let at = 0;
    this.partialLine = undefined;
    for (;;) {
      const end = Math.min(data.length, at + this.remaining);
      if (this.framing === 'length' && !this.buffer && end - at === this.remaining) return this.response(data.subarray(at, end));
      if (end > at) this.collect(data.subarray(at, end));
      this.remaining -= end - at;
      at = end;
      if (this.remaining > 0) return undefined;
      if (this.framing === 'length') return this.collected();

      const lineEnd = data.indexOf(this.head ? '\r\n' : '\r\n\r\n', at, 'latin1');
      if (lineEnd < 0) {
        if (data.length - at > HEAD_BYTES_MAX) throw new Error('the response is not valid HTTP');
        this.partialLine = Buffer.from(data.subarray(at));
        return undefined;
      }
      const line = data.toString('latin1', at, lineEnd);
      at = lineEnd + (this.head ? 2 : 4);
      if (!this.head) this.readHead(line);
      else if (line && !this.inTrailer) this.readChunkSize(line);
      else if (!line && this.inTrailer) return this.collected();
    }
  }

  private readHead(text: string): void {
    const head = `${text.toLowerCase()}\r\n`;
    this.status = head.startsWith('http/1.') ? Number(head.slice(9, 12)) : NaN;
    if (this.status < 200) return;
    const length = header(head, 'content-length');
    if (header(head, 'transfer-encoding') === 'chunked') this.framing = 'chunked';
    else if (length !== undefined) this.framing = 'length';
    this.remaining = this.framing === 'chunked' ? 0 : Number(length ?? Infinity);
    if (!(this.status >= 200 && this.remaining >= 0)) throw new Error('the response is not valid HTTP');
    this.head = head;
  }

  private readChunkSize(line: string): void {
    this.remaining = parseInt(line, 16);
    if (!(this.remaining >= 0)) throw new Error('the response has an invalid chunk size');
    this.inTrailer = this.remaining === 0;
  }

  private collect(data: Buffer): void {
    if (this.consume && this.status === 200) {
      this.consume(data);
      return;
    }
    if (!this.buffer || this.buffer.length - this.length < data.length) {
      const larger = acquireBuffer(this.length + data.length);
      this.buffer?.copy(larger, 0, 0, this.length);
      this.buffer = larger;
    }
    this.length += data.copy(this.buffer, this.length);
  }

  private collected(): Response {
    const { buffer = Buffer.alloc(0), length } = this;
    const response = this.response(buffer.subarray(0, length));
    [this.buffer, this.length] = [undefined, 0];
    releaseBuffer(buffer);
    return response;
  }

  private response(body: Buffer): Response {
    return { status: this.status, head: this.head, parts: partsOf(body) };
  }
}

class Connection {
  idleSince = 0;
  readonly socket: net.Socket;
  private parser = new Parser();
  private finish: ((outcome: Response | Error) => void) | undefined;
  private timeoutMs = 0;
  private deadline = 0;
  /** Consecutive requests share this timer. It keeps the process alive only during a request. */
  private timer: NodeJS.Timeout | undefined;
  private timerAt = Infinity;

  constructor(pool: Pool) {
    const callback = (length: number): boolean => {
      this.receive(READ_BUFFER.subarray(0, length));
      return true;
    };
    this.socket = pool.connect({ buffer: READ_BUFFER, callback }).setNoDelay(true).unref();
    this.socket.on('data', this.receive.bind(this));
    this.socket.on('error', (error) => this.finish?.(error));
    this.socket.on('close', () => {
      this.finish?.(this.parser.close() ?? new Error('the connection was closed'));
      clearTimeout(this.timer);
    });
  }

  exchange(write: (socket: net.Socket) => void, timeoutMs: number, signal: AbortSignal | undefined, consume?: Consumer): Promise<Response> {
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        finish(new Error('the request was aborted'));
      };
      const finish = (outcome: Response | Error): void => {
        if (this.finish !== finish) return;
        this.finish = undefined;
        this.timer?.unref();
        signal?.removeEventListener('abort', abort);
        if (outcome instanceof Error || header(outcome.head, 'connection') === 'close') this.socket.destroy();
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      };
      this.finish = finish;
      write(this.socket);
      this.parser = new Parser(consume);
      this.timeoutMs = timeoutMs;
      this.deadline = performance.now() + timeoutMs;
      if (this.deadline >= this.timerAt) this.timer?.ref();
      else this.startTimer();
      signal?.addEventListener('abort', abort);
    });
  }

  private receive(data: Buffer): void {
    if (!this.finish) {
      this.socket.destroy();
      return;
    }
    try {
      const response = this.parser.push(data);
      if (response) this.finish(response);
    } catch (error) {
      this.finish(error as Error);
    }
  }

  private startTimer(): void {
    clearTimeout(this.timer);
    this.timerAt = this.deadline;
    this.timer = setTimeout(this.expire.bind(this), Math.max(this.deadline - performance.now(), 1));
  }

  private expire(): void {
    this.timerAt = Infinity;
    if (!this.finish) return;
    // If the event loop was blocked, the response may be waiting. setImmediate lets it be read first.
    if (performance.now() < this.deadline) this.startTimer();
    else setImmediate(this.finish, new Error(`no response within ${Math.round(this.timeoutMs)} ms`));
  }
}

/** The connections to one address. */
export class Pool {
  private readonly idle: Connection[] = [];
  private readonly headers: string;
  private isRetired = false;

  constructor(
    readonly address: Address,
    headers: string,
    private readonly secureContext: tls.SecureContext | undefined,
  ) {
    this.headers = ` HTTP/1.1\r\nHost: ${address.authority}\r\n${headers}`;
  }

  /** Sends one request. The promise is rejected if no complete response arrives. */
  async request(
    method: string,
    path: string,
    body: string,
    timeoutMs: number,
    signal?: AbortSignal,
    consume?: Consumer,
  ): Promise<Response> {
    const connection = this.take();
    const response = await connection.exchange(this.write.bind(this, method, path, body), timeoutMs, signal, consume);
    connection.idleSince = performance.now();
    if (this.idle.push(connection) > IDLE_CONNECTIONS_MAX) this.idle.shift()?.socket.destroy();
    if (this.isRetired) this.close();
    return response;
  }

  /** Writes a request to a connection. */
  write(method: string, path: string, body: string, socket: net.Socket): void {
    if (body.length <= JOINED_CHARACTERS_MAX) {
      socket.write(this.head(method, path, Buffer.byteLength(body)) + body);
      return;
    }
    const buffer = acquireBuffer(3 * body.length); // A character needs at most three bytes.
    const bytes = buffer.write(body);
    socket.cork();
    socket.write(this.head(method, path, bytes));
    socket.write(buffer.subarray(0, bytes), (error) => {
      if (!error) releaseBuffer(buffer);
    });
    socket.uncork();
  }

  /** Opens a connection, which belongs to the caller. With TLS, `onread` is ignored. */
  connect(onread?: net.OnReadOpts): net.Socket {
    const { host, port, secure } = this.address;
    if (!secure) return net.connect({ host, port, onread });
    const servername = net.isIP(host) ? undefined : host;
    return tls.connect({ host, port, servername, secureContext: this.secureContext, ALPNProtocols: ['http/1.1'] });
  }

  /** Closes each connection as soon as it is idle. */
  retire(): void {
    this.isRetired = true;
    this.close();
  }

  /** Closes the idle connections. */
  close(): void {
    for (const connection of this.idle.splice(0)) connection.socket.destroy();
  }

  private head(method: string, path: string, bodyBytes: number): string {
    const content = bodyBytes > 0 ? `Content-Type: application/json\r\nContent-Length: ${bodyBytes}\r\n` : '';
    return `${method} ${this.address.prefix}${path}${this.headers}${content}\r\n`;
  }

  private take(): Connection {
    for (let found = this.idle.pop(); found; found = this.idle.pop()) {
      // A firewall may have dropped a connection that was idle for long, without notifying either end.
      if (found.socket.writable && performance.now() - found.idleSince < IDLE_MS_MAX) return found;
      found.socket.destroy();
    }
    return new Connection(this);
  }
}
