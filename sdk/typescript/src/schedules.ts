// Makes the cluster's schedules match those that an app declares.
import type { Client, JobOptions, ScheduleOptions, Step } from './client';
import { ChronosError } from './errors';
import { query } from './json';
import type * as api from './schema';

/** The names of the schedules that a synchronization has changed. */
export interface ScheduleChanges {
  created: string[];
  /** These schedules existed. Their definitions may have been the same. */
  updated: string[];
  deleted: string[];
}

/** @internal */
export interface Declaration {
  cron: string | readonly string[];
  job: JobOptions | readonly Step[];
  options: ScheduleOptions;
}

interface Page {
  schedules: api.Schedule[];
  nextPageToken: string;
}

/** The value of this label is the name of the app that declares the schedule. */
const OWNER_LABEL = 'chronos.app';

async function ownedBy(client: Client, app: string, deadline: number): Promise<Set<string>> {
  const names = new Set<string>();
  let pageToken: string | undefined;
  do {
    const path = `/v1/schedules?${query({ labels: { [OWNER_LABEL]: app }, pageToken })}`;
    const page = await client.json<Page>('GET', path, undefined, deadline);
    // A schedule that a file has taken over belongs to that file, even if it still has the label.
    for (const { spec } of page.schedules) if (!spec.source) names.add(spec.name);
    pageToken = page.nextPageToken;
  } while (pageToken);
  return names;
}

/** Returns true if the schedule exists and has no owner, and false if it does not exist. Otherwise, it throws. */
async function canAdopt(client: Client, app: string, name: string, deadline: number): Promise<boolean> {
  let spec: api.ScheduleSpec;
  try {
    ({ spec } = (await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name }, deadline)).schedule);
  } catch (error) {
    if (error instanceof ChronosError && error.code === 'NOT_FOUND') return false;
    throw error;
  }
  const owner = spec.labels[OWNER_LABEL] ?? app;
  if (owner === app && !spec.source) return true;
  const other = owner === app ? `the source ${spec.source}` : `the app ${owner}`;
  throw new ChronosError('FAILED_PRECONDITION', `schedule ${name} belongs to ${other}; choose another name`);
}

/** @internal Checks the ownership of all schedules before the first change, and deletes last. */
export async function synchronize(
  client: Client,
  app: string,
  declared: ReadonlyMap<string, Declaration>,
  dryRun: boolean,
): Promise<ScheduleChanges> {
  const deadline = client.deadline();
  const owned = await ownedBy(client, app, deadline);
  const changes: ScheduleChanges = { created: [], updated: [], deleted: [...owned].filter((x) => !declared.has(x)) };
  for (const name of [...declared.keys()].sort()) {
    changes[(await canAdopt(client, app, name, deadline)) ? 'updated' : 'created'].push(name);
  }
  if (dryRun) return changes;
  for (const [name, { cron, job, options }] of declared) {
    const labels = { ...options.labels, [OWNER_LABEL]: app };
    await client.putSchedule(name, { cron, job, options: { ...options, labels } }, deadline);
  }
  for (const name of changes.deleted) await client.removeSchedule(name, deadline);
  return changes;
}
