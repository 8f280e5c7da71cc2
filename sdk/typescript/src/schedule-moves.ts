// Finds the schedules that an app stored before its option `namespaced` changed, and renames or deletes them.
import { hasCode } from './errors';
import { type Namespace, ownerOf, type Work } from './namespace';
import type * as api from './schema';
import { warnOnce } from './warnings';

/** The members of the client that this file uses. */
interface ScheduleCalls {
  readonly namespace: Namespace;
  json<Response>(method: string, path: string, request?: object): Promise<Response>;
}

/** Returns the definition that the app stored under the name `former` before its option `namespaced` changed, if any. */
export async function predecessor(client: ScheduleCalls, former: string, next: Work = {}): Promise<api.ScheduleSpec | undefined> {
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

export async function moveSchedule(client: ScheduleCalls, given: string): Promise<void> {
  const [name, newName] = [client.namespace.former(given), client.namespace.resolve(given)];
  process.emitWarning(`chronos: renaming schedule ${name} to ${newName}, because the app's namespace has changed`);
  try {
    await client.json('POST', '/v1/RenameSchedule', { name, newName });
  } catch (error) {
    if (!hasCode(error, 'NOT_FOUND', 'ALREADY_EXISTS')) throw error;
    if (error.code === 'ALREADY_EXISTS') await deletePredecessor(client, name); // An older process has created it again.
  }
}

export async function deletePredecessor(client: ScheduleCalls, name: string): Promise<void> {
  process.emitWarning(`chronos: deleting schedule ${name}, which the app stored before its namespace changed`);
  await deleteIfExists(client, name);
}

export async function deleteIfExists(client: ScheduleCalls, name: string): Promise<void> {
  try {
    await client.json('POST', '/v1/DeleteSchedule', { name });
  } catch (error) {
    if (!hasCode(error, 'NOT_FOUND')) throw error;
  }
}
