// Converts the rows of an outbox to requests, and submits them.
import type { Client } from '../client/client';
import { type Submitted, Submitter } from '../client/submitter';
import { ChronosError } from '../common/errors';
import { type JobOptions, usesPositions } from '../common/request';
import { warnOnce } from '../common/warnings';
import type { Entry } from './plan';

/** @internal */
export const POSITIONS = 'a position such as "#0" in `after` is valid only in submitMany; use a job id or a workflow';
/** A longer unique key is invalid, and might not fit into the index. */
const KEY_BYTES = 1024;

/** @internal All columns are read as text, so that the application's type parsers cannot change them. */
export interface StoredRow {
  key: string;
  /** This column and `fields` are null if the row is too large. */
  spec: string | null;
  fields: string | null;
  unique_key: string | null;
}

/** @internal */
export interface Submit {
  text: string;
  uniqueKey: string;
  /** This is true if the idempotency key was derived from the row's random key. */
  hasRowKey: boolean;
}

/** @internal Returns at most about `bytes` bytes of the text, without the characters that PostgreSQL cannot store. */
export function clip(text: string, bytes: number): string {
  return Buffer.from(text.replaceAll('\0', ' ')).toString('utf8', 0, bytes);
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Throws if the row is invalid. The specification is sent as it is stored, which keeps the spelling of its numbers. */
function parse(row: StoredRow): Submit {
  if (row.spec === null || row.fields === null) throw new Error('it is larger than 2 MiB; store the input elsewhere and pass a reference');
  const spec: unknown = JSON.parse(row.spec);
  const fields: unknown = row.fields === '{}' ? {} : JSON.parse(row.fields);
  if (!isObject(spec) || !isObject(fields) || 'spec' in fields) {
    throw new Error('spec and fields must be JSON objects, and fields must not contain spec');
  }
  if (usesPositions(spec)) throw new Error(POSITIONS);
  const found: unknown = (spec as JobOptions).unique?.key;
  const uniqueKey = typeof found === 'string' ? clip(found, KEY_BYTES) : '';
  if (row.fields === '{}') return { text: `"idempotency_key":"outbox:${row.key}","spec":${row.spec}`, uniqueKey, hasRowKey: true };
  const { idempotencyKey, idempotency_key: snakeCaseKey, ...others } = fields;
  const ownKey = [idempotencyKey, snakeCaseKey].find(Boolean);
  const key = `"idempotency_key":${JSON.stringify(ownKey ?? `outbox:${row.key}`)}`;
  const text = [key, JSON.stringify(others).slice(1, -1), `"spec":${row.spec}`].filter(Boolean).join();
  return { text, uniqueKey, hasRowKey: !ownKey };
}

/** @internal Returns the submit of a row, or the error if the row is invalid. */
export function submitOf(row: StoredRow): Submit | ChronosError {
  try {
    return parse(row);
  } catch (error) {
    return new ChronosError('INVALID_ARGUMENT', `the row is not a valid request: ${(error as Error).message}`);
  }
}

function send({ connection }: Client, submits: string[], signal: AbortSignal | undefined): Promise<Submitted[]> {
  const submitter = new Submitter((path, body, deadline) => connection.send('POST', path, body, deadline, signal), true);
  const diverted = connection.intercept?.submit(submits.map((submit) => submitter.request(submit)));
  return diverted ?? submitter.many(submits, [], () => connection.deadline(), false);
}

/** @internal Submits the valid rows, and returns all errors by row key. The submit middleware ran at their insertion. */
export async function submitRows(
  client: Client,
  rows: readonly { entry: Entry; submit: Submit | ChronosError }[],
  signal: AbortSignal | undefined,
): Promise<Map<string, ChronosError>> {
  const errors = new Map<string, ChronosError>();
  const valid: { entry: Entry; text: string; hasRowKey: boolean }[] = [];
  for (const { entry, submit } of rows) {
    if (submit instanceof ChronosError) errors.set(entry.key, submit);
    else valid.push({ entry, text: submit.text, hasRowKey: submit.hasRowKey });
  }
  const results = valid.length > 0 ? await send(client, valid.map(({ text }) => text), signal) : [];
  signal?.throwIfAborted();
  valid.forEach(({ entry, hasRowKey }, i) => {
    const result = results[i] ?? new ChronosError('UNKNOWN', 'no result');
    if (!(result instanceof ChronosError)) for (const text of result.warnings ?? []) warnOnce(`the submit of outbox row ${entry.id}: ${text}`, text);
    // Only this row can have used its own key. Its job exists, and the row was edited or encoded differently since.
    else if (!(hasRowKey && result.existingJobId)) errors.set(entry.key, result);
  });
  return errors;
}
