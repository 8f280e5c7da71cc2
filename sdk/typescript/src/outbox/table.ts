// The statements for the outbox table of PostgreSQL, which docs/guide/outbox.md defines. They must stay equivalent to those
// of sdk/python/chronos_tasks/outbox/_table.py.
import { ChronosError } from '../common/errors';
import type { Entry } from './plan';
import { type StoredRow, type Submit, submitOf } from './rows';

/** No valid job is larger, and a node may close the connection instead of rejecting such a request. */
const ROW_BYTES = 2 << 20;
/** A statement has at most one parameter. It is JSON that travels as text, which every driver supports. */
const DATA = '$1::text::json';
const HAS_KEY = `key = ANY (ARRAY(SELECT value::uuid FROM json_array_elements_text(${DATA})))`;
/** A scan reads this many characters of an error. */
const ERROR_PREFIX = 20;

/** @internal Runs a statement, and returns its rows. */
export type Query = (text: string, values: string[]) => Promise<unknown[]>;

/** @internal */
export interface Row {
  submit: Submit | ChronosError;
  uniqueKey: string | null;
  /** The number of characters. */
  size: number;
}

/** @internal */
export interface Failure {
  entry: Entry;
  error: string;
  /** This is in seconds, or null if the row is suspended until an operator resumes it. */
  delay: number | null;
}

/** @internal */
export function quoteTable(name: string): string {
  if (typeof name === 'string' && /^[a-z_]\w*(\.[a-z_]\w*)?$/.test(name) && name === name.toLowerCase()) return `"${name.replace('.', '"."')}"`;
  throw new TypeError(`invalid outbox table "${name}"; use TABLE or SCHEMA.TABLE, with lowercase letters, digits and _`);
}

/** @internal */
export class Table {
  constructor(
    private readonly name: string,
    private readonly query: Query,
  ) {}

  async #change(text: string, items: readonly unknown[]): Promise<void> {
    if (items.length > 0) await this.query(text, [JSON.stringify(items)]);
  }

  /** Returns the id of the current transaction, or undefined if the connection returns no rows. */
  async transaction(): Promise<string | undefined> {
    const [row] = await this.query('SELECT pg_current_xact_id()::text AS id', []);
    const id: unknown = Object.values(row ?? {})[0];
    return typeof id === 'string' && /^\d+$/.test(id) ? id : undefined;
  }

  /** Inserts the rows, unless `transaction` has been rolled back. */
  insert(rows: readonly (readonly [spec: string, fields: string, uniqueKey: string | null])[], transaction?: string): Promise<void> {
    const condition = transaction ? `WHERE pg_xact_status('${transaction}') IS DISTINCT FROM 'aborted'` : '';
    return this.#change(
      `INSERT INTO ${this.name} (spec, fields, unique_key) SELECT (item ->> 0)::json, (item ->> 1)::json, item ->> 2
       FROM json_array_elements(${DATA}) WITH ORDINALITY AS items(item, place) ${condition} ORDER BY place`,
      rows,
    );
  }

  /** Throws the driver's error if the relay's role could submit rows but not delete them. */
  async checkWritable(): Promise<void> {
    await this.query(`DELETE FROM ${this.name} WHERE false`, []);
    await this.query(`UPDATE ${this.name} SET error = error, due = due, unique_key = NULL WHERE false`, []);
  }

  /** Returns the first rows in the order of id and key. It must use a single statement. */
  async scan(limit: number): Promise<Entry[]> {
    const text = `SELECT id::text, key::text, unique_key, left(error, ${ERROR_PREFIX}) AS error,
        (date_part('epoch', due) - (SELECT date_part('epoch', statement_timestamp())))::text AS wait
      FROM ${this.name} AS job ORDER BY job.id, job.key LIMIT ${limit}`;
    const rows = (await this.query(text, [])) as (Record<'id' | 'key' | 'wait', string> & Record<'unique_key' | 'error', string | null>)[];
    return rows.map(({ id, key, unique_key: uniqueKey, error, wait }) => ({ id, key, uniqueKey, error, wait: Number(wait) }));
  }

  /** Returns the rows that still exist, by their keys. It also fills their column `unique_key`, which a plain INSERT can omit. */
  async read(entries: readonly Entry[]): Promise<Map<string, Row>> {
    const fits = `octet_length(spec::text) + octet_length(fields::text) <= ${ROW_BYTES}`;
    const text = `SELECT key::text, CASE WHEN ${fits} THEN spec::text END AS spec,
        CASE WHEN ${fits} THEN fields::text END AS fields, unique_key FROM ${this.name} WHERE ${HAS_KEY}`;
    const rows = new Map<string, Row>();
    const missing = [];
    for (const row of (await this.query(text, [JSON.stringify(entries.map(({ key }) => key))])) as StoredRow[]) {
      const submit = submitOf(row);
      const found = row.unique_key === null && !(submit instanceof ChronosError) && submit.uniqueKey;
      if (found) missing.push({ key: row.key, value: found });
      rows.set(row.key, { submit, uniqueKey: found || row.unique_key, size: (row.spec?.length ?? 0) + (row.fields?.length ?? 0) });
    }
    await this.#change(
      `UPDATE ${this.name} AS job SET unique_key = item.value
       FROM json_to_recordset(${DATA}) AS item(key uuid, value text) WHERE job.key = item.key`,
      missing,
    );
    return rows;
  }

  delete(entries: readonly Entry[]): Promise<void> {
    return this.#change(`DELETE FROM ${this.name} WHERE ${HAS_KEY}`, entries.map(({ key }) => key));
  }

  postpone(failures: readonly Failure[]): Promise<void> {
    return this.#change(
      `UPDATE ${this.name} AS job SET error = item.error,
         due = coalesce(statement_timestamp() + make_interval(secs => item.delay), 'infinity')
       FROM json_to_recordset(${DATA}) AS item(key uuid, error text, delay float8) WHERE job.key = item.key`,
      failures.map(({ entry, error, delay }) => ({ key: entry.key, error, delay })),
    );
  }
}
