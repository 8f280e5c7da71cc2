// Submits the rows of an outbox. The rules are those of sdk/python/chronos_tasks/outbox/_relay.py, which gives their reasons, so
// relays in both languages can share a table.
import type { Client } from '../client/client';
import { type Submitted, Submitter } from '../client/submitter';
import { ChronosError } from '../common/errors';
import { type JobOptions, usesPositions } from '../common/request';
import { Transient } from '../common/transport';
import { warnOnce } from '../common/warnings';
import type { Row, Table } from './table';

/** @internal */
export const PAGE_ROWS = 500;
/** @internal */
export const POSITIONS = 'a position such as "#0" in `after` is valid only in submitMany; use a job id or a workflow';
/** A longer unique key is invalid, and might not fit into the index. */
const KEY_BYTES = 1024;
const MESSAGE_BYTES = 1024;
/** The seconds until a row is tried again: after its first failure, while its queue is full, and otherwise. */
const RETRY_S = { first: 1, full: 5, rejected: 30 };
/** A row with such an error may well be valid. */
const TEMPORARY_ERROR = /^(UNAVAILABLE|RESOURCE_EXHAUSTED)/;

type Log = (message: string) => void;

interface Submit {
  row: Row;
  text: string;
  uniqueKey: string;
  /** This is true if the idempotency key was derived from the row's random key. */
  hasRowKey: boolean;
}

/** Returns at most about `bytes` bytes of the text, without the characters that PostgreSQL cannot store. */
function clip(text: string, bytes: number): string {
  return Buffer.from(text.replaceAll('\0', ' ')).toString('utf8', 0, bytes);
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Throws if the row is invalid. The specification is sent as it is stored, which keeps the spelling of its numbers. */
function submitOf(row: Row): Submit {
  if (row.spec === null || row.fields === null) throw new Error('it is larger than 2 MiB; store the input elsewhere and pass a reference');
  const [spec, fields] = [JSON.parse(row.spec), JSON.parse(row.fields)] as unknown[];
  if (!isObject(spec) || !isObject(fields) || 'spec' in fields) {
    throw new Error('spec and fields must be JSON objects, and fields must not contain spec');
  }
  if (usesPositions(spec)) throw new Error(POSITIONS);
  const { idempotencyKey, idempotency_key: snakeCaseKey, ...others } = fields;
  const ownKey = [idempotencyKey, snakeCaseKey].find(Boolean);
  const key = `"idempotency_key":${JSON.stringify(ownKey ?? `outbox:${row.key}`)}`;
  const text = [key, JSON.stringify(others).slice(1, -1), `"spec":${row.spec}`].filter(Boolean).join();
  const uniqueKey: unknown = (spec as JobOptions).unique?.key;
  return { row, text, uniqueKey: typeof uniqueKey === 'string' ? clip(uniqueKey, KEY_BYTES) : '', hasRowKey: !ownKey };
}

/** Returns the seconds until a row is tried again, or null if it is suspended until an operator resumes it. */
function retryDelay(row: Row, error: ChronosError): number | null {
  // If another job has the idempotency key, a retry would succeed when the key expires, and create a duplicate.
  if (error.code === 'ALREADY_EXISTS' && !error.holderId) return null;
  if (error instanceof Transient || row.error === null) return RETRY_S.first;
  return TEMPORARY_ERROR.test(error.code) ? RETRY_S.full : RETRY_S.rejected;
}

function send({ connection }: Client, submits: string[], signal: AbortSignal | undefined): Promise<Submitted[]> {
  const submitter = new Submitter((path, body, deadline) => connection.send('POST', path, body, deadline, signal), true);
  const diverted = connection.intercept?.submit(submits.map((submit) => submitter.request(submit)));
  return diverted ?? submitter.many(submits, [], () => connection.deadline(), false);
}

/** Stores the errors in their rows, and logs each distinct error once. */
function postpone(table: Table, errors: Map<Row, ChronosError>, log: Log): Promise<void> {
  const groups = new Map<string, { count: number; id: string }>();
  const items = Array.from(errors, ([row, error]) => {
    const message = clip(`${error.code}: ${error.message}`, MESSAGE_BYTES);
    const group = groups.get(message) ?? { count: 0, id: row.id };
    groups.set(message, { ...group, count: group.count + 1 });
    return { key: row.key, error: message, delay: retryDelay(row, error) };
  });
  for (const [message, { count, id }] of groups) log(`cannot submit outbox rows: ${count} from row ${id}: ${message}`);
  return table.postpone(items);
}

/**
 * @internal Submits and deletes the rows, and returns the errors of those that remain. A plain INSERT can omit the column
 * `unique_key`. In that case, this only fills the column, and the rows must be read again.
 */
export async function relayRows(client: Client, table: Table, rows: Row[], log: Log, signal?: AbortSignal): Promise<Map<Row, ChronosError>> {
  const errors = new Map<Row, ChronosError>();
  const submits = rows.flatMap((row) => {
    try {
      return submitOf(row);
    } catch (error) {
      errors.set(row, new ChronosError('INVALID_ARGUMENT', `the row is not a valid request: ${(error as Error).message}`));
      return [];
    }
  });
  const missing = submits.filter(({ row, uniqueKey }) => row.unique_key === null && uniqueKey);
  if (missing.length > 0) {
    await table.setUniqueKeys(missing.map(({ row, uniqueKey }) => ({ key: row.key, value: uniqueKey })));
    return new Map();
  }
  const results = await send(client, submits.map(({ text }) => text), signal);
  signal?.throwIfAborted();
  submits.forEach(({ row, hasRowKey }, i) => {
    const result = results[i] ?? new ChronosError('UNKNOWN', 'no result');
    if (!(result instanceof ChronosError)) for (const text of result.warnings ?? []) warnOnce(`the submit of outbox row ${row.id}: ${text}`, text);
    // Only this row can have used its own key. Its job exists, and the row was edited or encoded differently since.
    else if (!(hasRowKey && result.existingJobId)) errors.set(row, result);
  });
  await table.delete(rows.filter((row) => !errors.has(row)).map((row) => row.key));
  await postpone(table, errors, log);
  return errors;
}

/** @internal Logs the rows that need an operator or wait for a failed row. No submit would mention them again. */
export async function reportRows(table: Table, log: Log): Promise<void> {
  const suspended = await table.suspended();
  const remedy = 'correct the cause in their column `error` and set `due` to now(), or delete them';
  if (suspended) log(`outbox rows are suspended: ${suspended.count} from row ${suspended.id}; ${remedy}`);
  const blocked = await table.blocked();
  if (!blocked) return;
  const [rows, cause] = [`with the same unique key: ${blocked.count} from row ${blocked.id}`, `row ${blocked.cause}`];
  if (TEMPORARY_ERROR.test(blocked.error)) log(`outbox rows wait until the cluster can store an earlier row ${rows}; the relay retries ${cause}`);
  else log(`outbox rows wait for a rejected row ${rows}; correct the cause in the column \`error\` of ${cause}, or delete that row`);
}
