// A transactional outbox for PostgreSQL: a job is submitted if and only if its transaction commits.
import type { App } from '../app';
import { parentFields } from '../client/parents';
import { ChronosError } from '../common/errors';
import { decode, reencode } from '../common/json';
import { script } from '../common/repeated-start';
import { type JobOptions, type JobRequest, usesPositions } from '../common/request';
import { checkOptions } from '../common/settings';
import { snapshot } from '../common/snapshot';
import { problem } from '../common/validate';
import { PageRelay } from './pages';
import { type OutboxRelay, OWN_CONNECTION, Relay, type RelayFactory, type RelayOptions } from './relay';
import { POSITIONS } from './rows';
import { quoteTable, Table } from './table';

/** A `Client` or `PoolClient` of the package pg, or any object that runs a statement in the caller's transaction. */
export interface OutboxConnection {
  query(text: string, values: string[]): PromiseLike<unknown>;
}

export interface OutboxOptions {
  /** The name of the table, which can include a schema. The default is chronos_outbox. */
  table?: string | undefined;
}

function warn(message: string): void {
  process.stderr.write(`chronos: ${message}\n`);
}

function checkFactory(create: unknown): void {
  if (typeof create !== 'function') throw new TypeError(OWN_CONNECTION);
}

/**
 * Returns true for a pool of pg or pg-promise, and for an object of TypeORM that has no connection of its own. It would run a
 * statement on any connection, outside the caller's transaction.
 */
function isPool(connection: object): boolean {
  const manager = Object('manager' in connection ? connection.manager : connection) as { queryRunner?: unknown };
  return 'idleCount' in connection || '$pool' in connection || ('getRepository' in manager && !manager.queryRunner);
}

/** Stores the jobs of an app in a table, from which a relay submits them. */
export class Outbox {
  readonly #app: App;
  readonly #table: string;

  constructor(app: App, options: OutboxOptions = {}) {
    if (!(app as Partial<App> | undefined)?.registry) throw new TypeError('the first argument of an outbox must be an App');
    checkOptions('an outbox', options, ['table']);
    this.#app = app;
    this.#table = quoteTable(options.table ?? 'chronos_outbox');
  }

  /**
   * Inserts jobs in the current transaction of the connection. The submit middleware and the schemas run here. If no node
   * would accept a job, this throws INVALID_ARGUMENT and inserts nothing.
   */
  async submit(connection: OutboxConnection, ...jobs: JobRequest[]): Promise<void> {
    const table = this.#tableOf(connection);
    if (jobs.some(Array.isArray)) throw new TypeError('pass each job as an argument, as in outbox.submit(client, ...jobs)');
    if (script.isRepeated) return;
    const { submits, encoder } = this.#app.client.preparation;
    const copies = jobs.map((job) => snapshot(job));
    // This statement is sent before the first await. If the caller does not wait, its ROLLBACK can precede the INSERT.
    const transaction = jobs.length > 0 ? await table.transaction() : undefined;
    await submits.around(copies, async (requests) => {
      const parents = parentFields(this.#app.client.connection, requests, { areRows: true });
      const rows = [];
      for (const [i, request] of requests.entries()) rows.push(this.#rowOf((await encoder.prepare(request)) + (parents?.[i] ?? '')));
      await table.insert(rows, transaction);
    });
  }

  /** Makes each worker of the app that starts later run a relay. `create` returns a new, unconnected client each time. */
  relayInWorker(create: RelayFactory): void {
    checkFactory(create);
    this.#app.registry.services.push((log) => this.startRelay(create, { log }));
  }

  /** Starts a relay without a worker. It handles no signals, and keeps the process alive until it is stopped. */
  startRelay(create: RelayFactory, options: RelayOptions = {}): OutboxRelay {
    checkFactory(create);
    checkOptions('a relay', options, ['log']);
    const log = (message: string): void => {
      try {
        (options.log ?? warn)(message);
      } catch (error) {
        warn(`${message} (the log function failed: ${String(error)})`);
      }
    };
    return new Relay(this.#app.client, this.#table, create, log);
  }

  /**
   * Submits the rows that are due and visible to the connection, even uncommitted ones. It is meant for tests, and does
   * not commit. If a row is rejected, it throws that error after it has tried all rows.
   */
  async relayOnce(connection: OutboxConnection): Promise<void> {
    const errors = await new PageRelay(this.#app.client, warn).drain(this.#tableOf(connection));
    for (const error of errors.values()) throw error;
  }

  #tableOf(connection: OutboxConnection): Table {
    if (typeof (connection as Partial<OutboxConnection> | undefined)?.query !== 'function') {
      throw new TypeError(
        'the outbox needs one connection with the method query(text, values); for the transaction of another library, pass an ' +
          'object whose query() runs the statement in that transaction, and returns its rows',
      );
    }
    if (isPool(connection)) {
      throw new TypeError('the outbox needs one connection; pass the client or entity manager that has your transaction, and not a pool');
    }
    return new Table(this.#table, async (text, values) => {
      const result = (await connection.query(text, values)) as unknown[] | { rows?: unknown[] } | undefined;
      return Array.isArray(result) ? result : (result?.rows ?? []);
    });
  }

  /** Returns the columns for the text of a submit. Throws if no node would accept it, while the caller can still roll back. */
  #rowOf(submit: string): [string, string, string | null] {
    const request = decode(`{${submit}}`) as { spec: JobOptions };
    const { spec, ...fields } = request;
    const reason = usesPositions(spec) ? POSITIONS : problem(request);
    if (reason) throw new ChronosError('INVALID_ARGUMENT', reason, '', 400);
    return [reencode(spec), JSON.stringify(fields), spec.unique?.key ?? null];
  }
}
