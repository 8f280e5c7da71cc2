// Reads a poll response without parsing its assignments. Thread: the poller.
//
// The main thread parses them for the handlers. The poller needs only each attempt's reference, unless the attempt runs
// long enough to be checked against its time limits.
import type { Assignment, AttemptRef } from '../common/assignment';

export interface Kill {
  attempt: AttemptRef;
  cancelled?: boolean;
  now?: boolean;
}

export interface PollResponse {
  cursor: string;
  /** The JSON text of each assignment. Its first field is `attempt`. */
  assignments: string[];
  kill?: Kill[];
  worker_id: string;
  heartbeat_interval_ms?: number;
  lease_ms?: number;
  no_prefetch?: boolean;
  drained?: boolean;
  level?: number;
}

const LIST_START = '"assignments":[\n';
const REF_START = '{"attempt":'.length;

export function refText({ job_id, attempt, fencing_token }: AttemptRef): string {
  return `{"job_id":"${job_id}","attempt":${attempt},"fencing_token":${fencing_token}}`;
}

/** Returns the JSON text of the AttemptRef in one of `PollResponse.assignments`. */
export function refOf(assignment: string): string {
  return assignment.slice(REF_START, assignment.indexOf('}') + 1);
}

export function readResponse(text: string): PollResponse {
  // A minimal response has one assignment on each line. A JSON string cannot contain a line break.
  const start = text.indexOf(LIST_START + '{"attempt":{') + LIST_START.length;
  if (start >= LIST_START.length) {
    const end = text.indexOf('\n]', start);
    const others = JSON.parse(text.slice(0, start) + text.slice(end)) as PollResponse;
    return { ...others, assignments: text.slice(start, end).split(',\n') };
  }
  const response = JSON.parse(text) as Omit<PollResponse, 'assignments'> & { assignments?: Assignment[] };
  const assignments = (response.assignments ?? []).map(({ attempt, ...fields }) => JSON.stringify({ attempt, ...fields }));
  return { ...response, assignments };
}

/** Returns the references, as `refText` formats them, of the reports that a response rejects as stale. */
export function staleRefs(text: string): Set<string> {
  const { results = [] } = JSON.parse(text) as { results?: { attempt: AttemptRef; stale?: boolean }[] };
  return new Set(results.filter(({ stale }) => stale).map(({ attempt }) => refText(attempt)));
}
