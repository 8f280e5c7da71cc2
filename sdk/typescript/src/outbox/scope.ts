// Keeps a relay with a scoped token and one with an unscoped token from using a table at the same time. Below feature level
// 9, their idempotency keys are separate, so a row that both submit would become two jobs.
import type { Client } from '../client/client';
import { kindOf, type Row, type Table } from './table';

/** @internal A relay repeats a warning at this interval. */
export const REPORT_MS = 30_000;

/** @internal */
export class ScopeLock {
  #held: boolean | undefined;
  #nextReport = 0;

  constructor(
    private readonly client: Client,
    private readonly table: Table,
    private readonly log: (message: string) => void,
    private readonly signal: AbortSignal,
  ) {}

  /** Returns the rows that the relay may submit. The token can change, so it is checked for each page. */
  async ready(limit: number): Promise<Row[]> {
    const rows = await this.table.ready(limit);
    if (rows.length === 0) return rows;
    const isScoped = await this.#isScoped();
    if (isScoped === this.#held) return rows;
    if (this.#held !== undefined) await this.table.unlock(this.#held);
    this.#held = (await this.table.lock(isScoped)) ? isScoped : undefined;
    if (this.#held !== undefined) return this.table.ready(limit); // The previous holder may have submitted the rows.
    if (performance.now() >= this.#nextReport) {
      this.#nextReport = performance.now() + REPORT_MS;
      const cause = `its token is ${kindOf(isScoped)} and that of another relay is ${kindOf(!isScoped)}`;
      this.log(`this outbox relay waits, because ${cause}; give all relays of the table the same kind of token`);
    }
    return [];
  }

  async #isScoped(): Promise<boolean> {
    const { connection } = this.client;
    const response = await connection.send('GET', '/v1/caller', '', connection.deadline(), this.signal);
    const { token } = JSON.parse(response) as { token?: { queues?: string[]; schedules?: string[] } | null };
    return [token?.queues, token?.schedules].some((names) => names?.length);
  }
}
