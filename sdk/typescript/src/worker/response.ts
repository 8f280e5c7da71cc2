// Reads a poll response without parsing its assignments. Thread: the poller.
//
// The main thread parses them for the handlers. The poller needs only each attempt's reference, unless the attempt runs
// long enough to be checked against its time limits.
import type { Assignment, AttemptRef } from '../common/assignment';
import { PART_BYTES } from '../common/http';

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

const LIST_START = '"assignments":[';
const REF_START = '{"attempt":'.length;

export function refText({ job_id, attempt, fencing_token }: AttemptRef): string {
  return `{"job_id":"${job_id}","attempt":${attempt},"fencing_token":${fencing_token}}`;
}

/** Returns the JSON text of the AttemptRef in one of `PollResponse.assignments`. */
export function refOf(assignment: string): string {
  return assignment.slice(REF_START, assignment.indexOf('}') + 1);
}

export function readResponse(parts: string[]): PollResponse {
  // A minimal response has one assignment on each line. A JSON string cannot contain a line break.
  const lines = parts.flatMap((part) => part.trimEnd().split('\n'));
  const start = lines.findIndex((line) => line.endsWith(LIST_START)) + 1;
  if (start > 0 && lines[start]?.startsWith('{"attempt":{')) {
    const end = lines.findIndex((line, i) => i > start && line.startsWith(']'));
    const assignments = lines.splice(start, end - start).map((line, i) => (start + i + 1 < end ? line.slice(0, -1) : line));
    return { ...(JSON.parse(lines.join('')) as PollResponse), assignments };
  }
  const response = JSON.parse(lines.join('')) as Omit<PollResponse, 'assignments'> & { assignments?: Assignment[] };
  const assignments = (response.assignments ?? []).map(({ attempt, ...fields }) => JSON.stringify({ attempt, ...fields }));
  return { ...response, assignments };
}

/** Joins assignments into JSON arrays, which are short for the same reasons as `Response.parts`. */
export function arraysOf(assignments: string[]): string[] {
  const arrays: string[] = [];
  for (let start = 0, end = 0; end < assignments.length; start = end) {
    for (let size = 0; end < assignments.length && size < PART_BYTES; end++) size += assignments[end]?.length ?? 0;
    arrays.push(`[${assignments.slice(start, end).join()}]`);
  }
  return arrays;
}

/** Returns the references, as `refText` formats them, of the reports that a response rejects as stale. */
export function staleRefs(text: string): Set<string> {
  const { results = [] } = JSON.parse(text) as { results?: { attempt: AttemptRef; stale?: boolean }[] };
  return new Set(results.filter(({ stale }) => stale).map(({ attempt }) => refText(attempt)));
}
