// An idle connection to each node, whose end proves to the node that the worker's process has exited. The cluster then
// moves the worker's jobs after the lease instead of `lost_after_ms`. Unless a node has declined the connection, it
// must therefore stay open until the process exits or the worker has left the cluster.
// Thread: the main thread, because the sockets of the poller would close with that thread while handlers continue.
import type { Socket } from 'node:net';
import { Parser } from '../common/http';
import { backoffMs, type Transport } from '../common/transport';

const KEEPALIVE_MS = 30_000;
const RECONNECT_MS_MAX = 5000;
/** The delay after an error status. */
const UNSUPPORTED_MS = 10_000;

export class Lifelines {
  private readonly sockets = new Set<Socket>();
  private readonly timers: NodeJS.Timeout[] = [];
  /** The indexes of the addresses whose first connection has not failed. */
  private readonly untried: Set<number>;
  private isStopped = false;

  /** `onSettled` is called once, when a node has responded or all connections have failed. */
  constructor(
    private readonly transport: Transport,
    private readonly cursor: string,
    private onSettled: (() => void) | undefined,
  ) {
    this.untried = new Set(transport.addresses.keys());
    for (const index of this.untried) this.connect(index, 0);
  }

  /** Makes no more connections. Those that a node may have accepted stay open unless `hasLeft` is true. */
  stop(hasLeft: boolean): void {
    this.isStopped = true;
    this.timers.forEach(clearTimeout);
    for (const socket of this.sockets) if (hasLeft || socket.connecting) socket.destroy();
  }

  private connect(index: number, failures: number): void {
    const pool = this.transport.pool(index);
    const socket = pool.connect().unref();
    let parser: Parser | undefined = new Parser();
    let delayMs = 0;
    let isDeclined = false; // A proxy is in between. If this were repeated, its port would match by chance some day.
    this.sockets.add(socket);
    socket.on('connect', () => {
      const body = JSON.stringify({ cursor: this.cursor, port: socket.localPort });
      pool.write('POST', '/v1/workers/lifeline', body, socket.setKeepAlive(true, KEEPALIVE_MS));
    });
    socket.on('data', (data: Buffer) => {
      try {
        const response = parser?.push(data);
        if (!response) return;
        if (response.status !== 200) delayMs = UNSUPPORTED_MS;
        else isDeclined = !(JSON.parse(response.parts.join('')) as { accepted?: boolean }).accepted;
      } catch {
        delayMs = UNSUPPORTED_MS; // The response is not from a node.
      }
      [parser, failures] = [undefined, 0];
      if (delayMs || isDeclined) socket.destroy();
      this.settle();
    });
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.sockets.delete(socket);
      this.untried.delete(index);
      if (this.untried.size === 0) this.settle();
      if (this.isStopped || isDeclined) return;
      delayMs ||= backoffMs(failures + 5, RECONNECT_MS_MAX);
      this.timers[index] = setTimeout(this.connect.bind(this, index, failures + 1), delayMs).unref();
    });
  }

  private settle(): void {
    this.onSettled?.();
    this.onSettled = undefined;
  }
}
