// Finds the schedules that an app stored before its option `namespaced` changed, and renames or deletes them.
import { ChronosError, hasCode } from '../common/errors';
import { type Namespace, ownerOf, type Work } from '../common/namespace';
import type * as api from '../common/schema';
import { warnOnce } from '../common/warnings';

/** The members of the client that this file uses. */
export interface ScheduleClient {
  readonly namespace: Namespace;
  json<Response>(method: string, path: string, request?: object): Promise<Response>;
}

/** Returns the definition that the app stored under the name `former` before its option `namespaced` changed, if any. */
export async function predecessor(client: ScheduleClient, former: string, next: Work = {}): Promise<api.ScheduleSpec | undefined> {
  if (!former) return undefined;
  const { namespace } = client;
  let schedule: api.Schedule;
  try {
    ({ schedule } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name: former }));
  } catch (error) {
    if (hasCode(error, 'NOT_FOUND', 'PERMISSION_DENIED', 'INVALID_ARGUMENT')) return undefined; // The name can be too long.
    throw error;
  }
  if (namespace.owns(schedule, next)) return schedule.spec;
  if (!namespace.app) return undefined;
  const problem = `schedule ${former} is outside the namespace ${namespace.app} and is left as it is`;
  const remedy = namespace.plainNames ? '' : "; if it is this app's, give the app the option plainNames";
  if (ownerOf(schedule).kind === 'OWNER_KIND_NONE') warnOnce(`${problem}; to address it, use the name ":${former}"${remedy}`);
  return undefined;
}

export async function moveSchedule(client: ScheduleClient, given: string, next: Work): Promise<void> {
  const [name, newName] = [client.namespace.former(given), client.namespace.resolve(given)];
  process.emitWarning(`chronos: renaming schedule ${name} to ${newName}, because the app's namespace has changed`);
  try {
    await client.json('POST', '/v1/RenameSchedule', { name, newName });
  } catch (error) {
    if (!hasCode(error, 'NOT_FOUND', 'ALREADY_EXISTS')) throw error;
    if (error.code === 'ALREADY_EXISTS') await mergePredecessor(client, name, newName, next);
  }
}

/** Deletes the former schedule if the app has stored it under both names. The other one receives its pause. */
async function mergePredecessor(client: ScheduleClient, former: string, name: string, next: Work): Promise<void> {
  let old: api.Schedule;
  try {
    ({ schedule: old } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name: former }));
  } catch (error) {
    if (hasCode(error, 'NOT_FOUND')) return;
    throw error;
  }
  const { schedule: target } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name });
  // A pause of all work hides a schedule's own pause.
  const isHidden = old.pauseScope === 'PAUSE_SCOPE_ALL_WORK';
  if (isHidden || !client.namespace.isCopy(target, old.spec, next)) {
    const problem = isHidden
      ? 'all work is paused; repeat the call after "chronos cluster resume"'
      : 'may belong to another app; delete or rename one of them';
    throw new ChronosError('ALREADY_EXISTS', `schedule ${former} cannot be renamed, because ${name} exists and ${problem}`);
  }
  const endsLater = (old.pausedUntilMs || Infinity) > (target.pausedUntilMs || Infinity);
  if (old.paused && (!target.paused || endsLater || (old.pauseScope === 'PAUSE_SCOPE_SCHEDULE' && target.pauseScope !== old.pauseScope))) {
    await client.json('POST', '/v1/PauseSchedule', { name, untilMs: old.pausedUntilMs, reason: old.pauseReason });
  }
  await deletePredecessor(client, former);
}

export async function deletePredecessor(client: ScheduleClient, name: string): Promise<void> {
  process.emitWarning(`chronos: deleting schedule ${name}, which the app stored before its namespace changed`);
  await deleteIfExists(client, name);
}

export async function deleteIfExists(client: ScheduleClient, name: string): Promise<void> {
  try {
    await client.json('POST', '/v1/DeleteSchedule', { name });
  } catch (error) {
    if (!hasCode(error, 'NOT_FOUND')) throw error;
  }
}
