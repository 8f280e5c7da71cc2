// The statements for the outbox table of PostgreSQL, which docs/guide/outbox.md defines. They must stay equivalent to those
// of sdk/python/chronos_tasks/outbox/_table.py.

/** No valid job is larger, and a node may close the connection instead of rejecting such a request. */
const ROW_BYTES = 2 << 20;
/** A statement has at most one parameter. It is JSON that travels as text, which every driver supports. */
const DATA = '$1::text::json';

/** @internal Runs a statement, and returns its rows. */
export type Query = (text: string, values: string[]) => Promise<unknown[]>;

/** @internal All columns are read as text, so that the application's type parsers cannot change them. */
export interface Row {
  id: string;
  key: string;
  /** This column and `fields` are null if the row is too large. */
  spec: string | null;
  fields: string | null;
  unique_key: string | null;
  error: string | null;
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

  /** Throws the driver's error if the relay could submit rows but not delete them, as on a standby server. */
  async checkWritable(): Promise<void> {
    await this.query(`DELETE FROM ${this.name} WHERE false`, []);
    await this.query(`UPDATE ${this.name} SET error = error, due = due, unique_key = NULL WHERE false`, []);
  }

  /** Returns new rows and rows to retry. Each kind has its own limit, so that neither can starve the other. */
  async ready(limit: number): Promise<Row[]> {
    const fits = `octet_length(spec::text) + octet_length(fields::text) <= ${ROW_BYTES}`;
    const due = `SELECT * FROM ${this.name} AS job WHERE due <= statement_timestamp() AND (
      unique_key IS NULL OR id = (SELECT min(id) FROM ${this.name} WHERE unique_key = job.unique_key))`;
    const text = `SELECT id::text, key::text, CASE WHEN ${fits} THEN spec::text END AS spec,
        CASE WHEN ${fits} THEN fields::text END AS fields, unique_key, error
      FROM ((${due} AND error IS NULL ORDER BY id LIMIT ${limit})
        UNION ALL (${due} AND error IS NOT NULL ORDER BY due LIMIT ${limit})) AS page ORDER BY page.id`;
    return (await this.query(text, [])) as Row[];
  }

  setUniqueKeys(items: readonly { key: string; value: string }[]): Promise<void> {
    return this.#change(
      `UPDATE ${this.name} AS job SET unique_key = item.value
       FROM json_to_recordset(${DATA}) AS item(key uuid, value text) WHERE job.key = item.key`,
      items,
    );
  }

  delete(keys: readonly string[]): Promise<void> {
    return this.#change(`DELETE FROM ${this.name} WHERE key = ANY (ARRAY(SELECT value::uuid FROM json_array_elements_text(${DATA})))`, keys);
  }

  /** Stores errors. `delay` is in seconds, and null suspends the row. */
  postpone(items: readonly { key: string; error: string; delay: number | null }[]): Promise<void> {
    return this.#change(
      `UPDATE ${this.name} AS job SET error = item.error,
         due = coalesce(statement_timestamp() + make_interval(secs => item.delay), 'infinity')
       FROM json_to_recordset(${DATA}) AS item(key uuid, error text, delay float8) WHERE job.key = item.key`,
      items,
    );
  }

  /** Returns the number of suspended rows and the first of them, if there are any. */
  async suspended(): Promise<{ count: string; id: string } | undefined> {
    const text = `SELECT count(*)::text, min(id)::text AS id FROM ${this.name}
      WHERE error IS NOT NULL AND due = 'infinity' HAVING count(*) > 0`;
    return (await this.query(text, []))[0] as { count: string; id: string } | undefined;
  }

  /** Returns the number of rows that wait for a failed row, the first of them, and the row for which it waits. */
  async blocked(): Promise<Blocked | undefined> {
    const text = `SELECT (count(*) OVER ())::text AS count, job.id::text, cause.id::text AS cause, cause.error
      FROM (SELECT DISTINCT ON (unique_key) unique_key, id, error FROM ${this.name}
        WHERE error IS NOT NULL AND unique_key IS NOT NULL ORDER BY unique_key, id) AS cause
      JOIN ${this.name} AS job ON job.unique_key = cause.unique_key AND job.id > cause.id ORDER BY job.id LIMIT 1`;
    return (await this.query(text, []))[0] as Blocked | undefined;
  }
}

type Blocked = Record<'count' | 'id' | 'cause' | 'error', string>;
