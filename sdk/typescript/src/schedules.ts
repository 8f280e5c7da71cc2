// Makes the cluster's schedules match those that an app declares.
import type { Client, ScheduleOptions } from './client';
import { ChronosError } from './errors';
import { query } from './json';
import { isSteps, type JobOptions, type Step } from './request';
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

/** The value of this label is the name of the app that declares the schedule. */
const OWNER_LABEL = 'chronos.app';
/** This label distinguishes programs that were given the same name by mistake. */
const SDK_LABEL = 'chronos.sdk';
const SDK = 'TypeScript';
/** The comparison of schedules at the start of a worker ends after this long. */
const CHECK_MS = 5000;

/** Returns the owner that the node reports, or derives it if the node is 0.5.0 or older. */
function ownerOf({ owner, spec }: api.Schedule): Pick<api.ScheduleOwner, 'kind' | 'name' | 'sdk'> {
  const app = spec.labels[OWNER_LABEL];
  const kind = spec.source ? 'OWNER_KIND_FILE' : app ? 'OWNER_KIND_APP' : 'OWNER_KIND_NONE';
  return owner ?? { kind, name: spec.source || (app ?? ''), sdk: spec.labels[SDK_LABEL] ?? '' };
}

async function ownedBy(client: Client, app: string): Promise<Set<string>> {
  const names = new Set<string>();
  let pageToken: string | undefined;
  do {
    const path = `/v1/schedules?${query({ labels: { [OWNER_LABEL]: app }, pageToken })}`;
    const page = await client.json<{ schedules: api.Schedule[]; nextPageToken: string }>('GET', path);
    for (const schedule of page.schedules) {
      const { spec } = schedule;
      const { kind, sdk } = ownerOf(schedule);
      // A file can take a schedule over or copy it together with its labels.
      if (kind !== 'OWNER_KIND_APP') continue;
      if (sdk && sdk !== SDK) {
        const problem = `schedule ${spec.name} belongs to a ${sdk} app that is also named ${app}`;
        const remedy = 'give each program its own name, or delete the schedules of the other app';
        throw new ChronosError('FAILED_PRECONDITION', `${problem}; ${remedy}`);
      }
      names.add(spec.name);
    }
    pageToken = page.nextPageToken;
  } while (pageToken);
  return names;
}

/**
 * Returns true if the schedule belongs to the app, or has no owner and runs the declared task. Returns false if it does
 * not exist. Otherwise, it throws.
 */
async function canAdopt(client: Client, app: string, name: string, { job }: Declaration): Promise<boolean> {
  let schedule: api.Schedule;
  try {
    ({ schedule } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name }));
  } catch (error) {
    if (error instanceof ChronosError && error.code === 'NOT_FOUND') return false;
    throw error;
  }
  const owner = ownerOf(schedule);
  const task = isSteps(job) ? undefined : job.task?.name;
  const isApp = owner.kind === 'OWNER_KIND_APP';
  const isFree = !isApp && owner.kind !== 'OWNER_KIND_FILE' && owner.kind !== 'OWNER_KIND_PIPE';
  if (isApp ? owner.name === app : isFree && task && task === schedule.spec.job?.task?.name) return true;
  const problem = isFree ? 'exists and runs another job' : `belongs to ${isApp ? 'the app ' : ''}${owner.name}`;
  throw new ChronosError('FAILED_PRECONDITION', `schedule ${name} ${problem}; delete it, or declare another name`);
}

/** @internal Checks the ownership of all schedules before the first change, and deletes last. */
export async function synchronize(
  client: Client,
  app: string,
  declared: ReadonlyMap<string, Declaration>,
  dryRun: boolean,
): Promise<ScheduleChanges> {
  const owned = await ownedBy(client, app);
  const changes: ScheduleChanges = { created: [], updated: [], deleted: [...owned].filter((x) => !declared.has(x)) };
  for (const [name, declaration] of [...declared].sort(([a], [b]) => (a < b ? -1 : 1))) {
    changes[(await canAdopt(client, app, name, declaration)) ? 'updated' : 'created'].push(name);
  }
  if (dryRun) return changes;
  for (const [name, { cron, job, options }] of declared) {
    const labels = { ...options.labels, [OWNER_LABEL]: app, [SDK_LABEL]: SDK };
    try {
      await client.schedule(name, cron, job, { ...options, labels });
    } catch (error) {
      if (!(error instanceof ChronosError)) throw error;
      throw new ChronosError(error.code, `schedule ${name}: ${error.message}`, error.reason, error.status);
    }
  }
  for (const name of changes.deleted) await client.deleteSchedule(name);
  return changes;
}

/** @internal Returns the names of the declared schedules that the cluster lacks, or has with other times. */
export async function outdated(client: Client, declared: ReadonlyMap<string, Declaration>): Promise<string[]> {
  const deadline = performance.now() + CHECK_MS;
  const times = (cron: string | readonly string[], zone = ''): string => JSON.stringify([[cron].flat(), zone || 'UTC']);
  const names: string[] = [];
  for (const [name, { cron, options }] of declared) {
    try {
      const { schedule } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name }, deadline);
      if (times(schedule.spec.cron, schedule.spec.timeZone) !== times(cron, options.timeZone)) names.push(name);
    } catch (error) {
      if (!(error instanceof ChronosError && error.code === 'NOT_FOUND')) throw error;
      names.push(name);
    }
  }
  return names;
}
