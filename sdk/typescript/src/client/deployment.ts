// Stores definitions of schedules.
//
// The node compares the definitions with the stored schedules, and returns the writes or its refusals. This file sends them, and lets
// the caller add a refusal. The call timeout applies to each request.
import { ChronosError, hasCode } from '../common/errors';
import { camelCase, decode, encode } from '../common/json';
import { sleep } from '../common/transport';
import type { Connection } from './connection';
import { errorOf } from './submitter';

/** The sorted names of the schedules that a call has changed. It omits those that already matched their definitions. */
export interface ScheduleChanges {
  created: string[];
  updated: string[];
  deleted: string[];
}

/** @internal */
export interface Definition {
  /** The name in the cluster. */
  name: string;
  /** The JSON text of the ScheduleSpec. */
  spec: string;
  /** The result of `Namespace.former`. */
  former: string;
}

/** @internal The fields of the API's Deployment. */
export interface Deployment {
  kind: 'OWNER_KIND_APP' | 'OWNER_KIND_NONE';
  dryRun?: boolean | undefined;
  [field: string]: unknown;
}

/** A name, and the JSON text of an element of a request's list. */
type Item = [name: string, json: string];

interface Failure {
  code: number;
  message: string;
  reason: string;
}

interface Write {
  name: string;
  action: string;
  version: number;
}

/** @internal */
export interface Refusal {
  option: string;
  message: string;
}

/** @internal Returns a refusal unless a plan may delete the schedules with these names. */
export type DeletionCheck = (names: ReadonlySet<string>) => Promise<Refusal | undefined>;

interface Plan {
  steps: { name: string; action: string; version: number; write?: Write; error?: Failure; warnings: string[]; restores: boolean; createsPaused: boolean }[];
  refusals: Refusal[];
  warnings: string[];
}

interface Result {
  error?: Failure;
  skipped: boolean;
  conflict: boolean;
  version: number;
  warnings: string[];
}

/** The successful writes of one schedule. */
interface Written {
  /** The action of the first. */
  action: string;
  /** The version after the last. */
  version: number;
}

const ROUNDS_MAX = 6;
/** Each round doubles this bound of the random wait. */
const BACKOFF_MS = 50;
const WRITES_MAX = 500;
/** A load balancer may pass a request to nodes that do not have its plan. */
const SENDS_MAX = 32;
const BODY_WEIGHT = 1 << 20;

/** Divides the items into the lists of several requests. There is at least one. */
function divide(items: readonly Item[], countMax: number): Item[][] {
  const parts: Item[][] = [];
  let [part, total]: [Item[], number] = [[], 0];
  for (const item of items) {
    // A body may contain only 50,000 objects and arrays.
    const size = Buffer.byteLength(item[1]) + 24 * (item[1].match(/[{[]/g)?.length ?? 0);
    if (part.length > 0 && (part.length === countMax || total + size > BODY_WEIGHT)) {
      parts.push(part);
      [part, total] = [[], 0];
    }
    part.push(item);
    total += size;
  }
  return [...parts, part];
}

/** Sends a request with the list `key`. If the node cannot parse an item, the error has its name. */
async function send<Response>(connection: Connection, method: string, fields: object, key: string, items: readonly Item[]): Promise<Response> {
  const body = `{"${key}":[${items.map(([, json]) => json).join(',')}],${encode(fields, 'the request').slice(1)}`;
  try {
    return camelCase(decode(await connection.send('POST', `/v1/${method}`, body, connection.deadline()))) as Response;
  } catch (error) {
    const found = error instanceof ChronosError && new RegExp(`^${key}\\[(\\d+)\\]\\.?(.*)`, 's').exec(error.message);
    if (!found) throw error;
    throw new ChronosError(error.code, `schedule ${items[Number(found[1])]?.[0] ?? ''}: ${found[2] ?? ''}`, error.reason, error.status);
  }
}

/** Returns the next page of a plan, or undefined if no node has the plan. */
async function pageOf(connection: Connection, fields: object, items: readonly Item[]): Promise<(Plan & { nextPageToken: string }) | undefined> {
  for (let sends = 0; sends < SENDS_MAX; sends++) {
    try {
      return await send(connection, 'PlanSchedules', fields, 'definitions', items);
    } catch (error) {
      if (!hasCode(error, 'ABORTED')) throw error;
    }
  }
  return undefined;
}

/** Returns all pages of the plan as one, or undefined if the node that was making it has been lost. */
async function planOf(connection: Connection, deployment: Deployment, items: readonly Item[]): Promise<Plan | undefined> {
  const [parts, pages] = [divide(items, Infinity), [] as Plan[]];
  let pageToken = '';
  do {
    const part = parts.shift() ?? [];
    const page = await pageOf(connection, { ...(pageToken ? { pageToken } : { deployment }), more: parts.length > 0 }, part);
    if (!page) return undefined;
    pages.push(page);
    pageToken = page.nextPageToken;
  } while (pageToken);
  return {
    steps: pages.flatMap(({ steps }) => steps),
    refusals: pages.flatMap(({ refusals }) => refusals),
    warnings: pages.flatMap(({ warnings }) => warnings),
  };
}

/** Emits the warnings of a plan. Throws if it is rejected. */
function check({ steps, refusals, warnings }: Plan): void {
  if (refusals[0]) {
    const [message, error] = [refusals.map((refusal) => refusal.message).join('\n'), steps.find((step) => step.error)?.error];
    if (error) throw errorOf({ ...error, message });
    throw new ChronosError('FAILED_PRECONDITION', message, refusals[0].option.replaceAll('_', '-'));
  }
  for (const warning of [...warnings, ...steps.flatMap((step) => step.warnings)]) process.emitWarning(`chronos: ${warning}`);
  for (const { name, createsPaused } of steps.filter(({ restores }) => restores)) {
    process.emitWarning(`schedule ${name} was deleted by a synchronization, and is restored with its history${createsPaused ? '; it is paused' : ''}`);
  }
}

/** Adds each successful write to `done`. Returns false if a schedule has changed since the plan. */
async function execute(connection: Connection, writes: readonly Write[], specs: ReadonlyMap<string, string>, done: Map<string, Written>): Promise<boolean> {
  const items = writes.map((write): Item => {
    const [json, spec] = [encode(write, 'the write'), specs.get(write.name)];
    return [write.name, spec ? `{"spec":${spec},${json.slice(1)}` : json];
  });
  const warned = new Map<string, { first: string; more: number }>(); // Thousands of schedules can have the same warning.
  let position = 0;
  try {
    for (const part of writes.length > 0 ? divide(items, WRITES_MAX) : []) {
      const { results } = await send<{ results: Result[] }>(connection, 'WriteSchedules', { afterFailure: false }, 'writes', part);
      let failure: ChronosError | undefined;
      for (const { error, skipped, version, warnings } of results) {
        const write = writes[position++];
        if (!write) throw new ChronosError('INTERNAL', 'the node has returned more results than there were writes');
        const { name, action } = write;
        if (error) failure ??= errorOf({ ...error, message: `schedule ${name}: ${error.message}` });
        else if (!skipped) done.set(name, { action: done.get(name)?.action ?? action, version });
        for (const warning of warnings) {
          const { first = name, more = -1 } = warned.get(warning) ?? {};
          warned.set(warning, { first, more: more + 1 });
        }
      }
      if (results.some(({ conflict }) => conflict)) return false;
      if (failure) throw failure;
    }
    return true;
  } finally {
    for (const [warning, { first, more }] of warned) process.emitWarning(`schedule ${first}${more ? ` and ${more} more` : ''}: ${warning}`);
  }
}

/** Returns true if a plan that was made after the writes `done` shows no change by another client. */
function isSettled(plan: Plan | undefined, done: ReadonlyMap<string, Written>): boolean {
  // A definition with hidden values can still differ from the version that it has written.
  return plan?.refusals.length === 0 && plan.steps.every(({ name, version, write }) => !write || (version !== 0 && version === done.get(name)?.version));
}

/** @internal Makes the cluster match the definitions. */
export async function deploy(
  connection: Connection,
  definitions: readonly Definition[],
  deployment: Deployment,
  checkDeletion?: DeletionCheck,
): Promise<ScheduleChanges> {
  const specs = new Map<string, string>();
  for (const { name, spec } of definitions) {
    if (specs.has(name)) throw new ChronosError('INVALID_ARGUMENT', `schedule ${name} is defined twice; give each schedule its own name`);
    specs.set(name, spec);
  }
  // If a former name has a definition too, that schedule is no earlier copy.
  const items = definitions.map(({ name, spec, former }): Item => [name, `{"spec":${spec},"formerName":${JSON.stringify(specs.has(former) ? '' : former)}}`]);
  const done = new Map<string, Written>();
  for (let round = 0; round < ROUNDS_MAX; round++) {
    if (round > 0) await sleep(Math.random() * BACKOFF_MS * 2 ** round);
    const plan = await planOf(connection, deployment, items);
    if (!plan) continue;
    const deleted = new Set(plan.steps.filter(({ action }) => action === 'PLAN_ACTION_DELETE').map(({ name }) => name));
    const refusal = deleted.size > 0 && (await checkDeletion?.(deleted));
    if (refusal && !plan.refusals.some(({ option }) => option === refusal.option)) plan.refusals.push(refusal);
    check(plan);
    let writes = plan.steps.flatMap(({ write }) => write ?? []);
    // Among concurrent callers, the last one wins.
    if (deployment.kind === 'OWNER_KIND_NONE') writes = writes.map((write) => ({ ...write, version: 0 }));
    if (deployment.dryRun) for (const step of plan.steps) done.set(step.name, step);
    else if (!(await execute(connection, writes, specs, done))) continue;
    // Of several simultaneous synchronizations, the one that writes last reads after all writes, so it detects any mixture.
    else if (deployment.kind === 'OWNER_KIND_APP' && writes.length > 0 && !isSettled(await planOf(connection, deployment, items), done)) continue;
    const namesOf = (action: string): string[] => [...done.keys()].filter((name) => done.get(name)?.action === `PLAN_ACTION_${action}`).sort();
    return { created: namesOf('CREATE'), updated: namesOf('UPDATE'), deleted: namesOf('DELETE') };
  }
  const cause = 'another client keeps changing them, or the nodes keep losing the plan';
  throw new ChronosError('ABORTED', `the schedules may be only partly stored, because ${cause}; repeat the call`);
}
