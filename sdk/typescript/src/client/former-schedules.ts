// Finds a schedule that an app stored under another name, before its option `namespaced` changed.
import { ChronosError, hasCode } from '../common/errors';
import type { Namespace, Work } from '../common/namespace';
import type * as api from '../common/schema';

/** The members of the client that this file uses. */
export interface ScheduleClient {
  readonly namespace: Namespace;
  json<Response>(method: string, path: string, request?: object): Promise<Response>;
}

/**
 * Throws if the app has such a schedule for the name `given`. Storing it again would run it twice, or lose its history and its
 * pause. `next` is its next definition, if any.
 */
export async function rejectFormer(client: ScheduleClient, given: string, next: Work = {}): Promise<void> {
  const { namespace } = client;
  const [former, name] = [namespace.former(given), namespace.resolve(given)];
  if (!former) return;
  let schedule: api.Schedule;
  try {
    ({ schedule } = await client.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name: former }));
  } catch (error) {
    if (hasCode(error, 'NOT_FOUND', 'PERMISSION_DENIED', 'INVALID_ARGUMENT')) return; // The name can be too long.
    throw error;
  }
  if (!namespace.owns(schedule, next)) return;
  const problem = `schedule ${name} is stored as ${former}, from before the app's option namespaced changed`;
  const remedy = `set namespaced: ${String(!namespace.app)} again, or run \`chronos schedule rename ${former} ${name}\`, or delete ${former}`;
  const exception = `if it belongs to another program, write "${namespace.app}:${given}" in this app`;
  throw new ChronosError('FAILED_PRECONDITION', `${problem}; ${remedy}; ${exception}`);
}
