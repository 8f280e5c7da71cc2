/* The numbers of unfinished jobs in the queues that the user may see. */
import { call } from '../api/api';
import type { Activity, Queue } from '../api/types';
import { scan } from '../ui/list';
import { status } from '../ui/status';

/* The label of each kind of unfinished job, its value of the filter "state", and its count. */
export const unfinished = [
  ['Running', 'JOB_STATE_RUNNING', 'running'],
  ['Queued', 'WAIT_REASON_QUEUED', 'ready'],
  ['Scheduled', 'WAIT_REASON_SCHEDULED', 'scheduled'],
  ['Retrying', 'WAIT_REASON_RETRYING', 'retrying'],
  ['Blocked', 'WAIT_REASON_BLOCKED', 'blocked'],
] as const;

/* Returns the queues that have settings, jobs or recent work, with their activity in the last hour. */
export async function loadQueues(): Promise<Queue[]> {
  const request = { period: 'ACTIVITY_PERIOD_HOUR', omit_task_intervals: true, page_size: 1000 } as const;
  const { items } = await scan(async (page_token) => {
    const page = await call('ListQueues', { ...request, page_token });
    return { items: [...page.queues, ...page.idle_queues], next: page.next_page_token };
  }, Infinity);
  return items;
}

/* Returns true if the queue, or its task with the activity @a, has jobs that could start if a worker accepted them. */
export const lacksWorker = (q: Queue, a?: Activity): boolean =>
  !q.scaling && !q.paused && Boolean(a?.ready && !a.workers && !a.paused);

/* Like lacksWorker for any work of the queue. The node's alarm also covers the jobs that require labels. */
export const queueLacksWorker = (q: Queue): boolean =>
  [q.activity, ...q.tasks].some((a) => lacksWorker(q, a)) ||
  (status.value?.active_alarms ?? []).some(
    (x) => x.name === 'no_worker' && x.related.some((o) => o.kind === 'queue' && o.id === q.name),
  );

/* Adds up one count over the queues, or over the given queue and task. */
export const countOf = (queues: Queue[], count: keyof Activity, queue = '', task = ''): number =>
  queues
    .filter((q) => !queue || q.name === queue)
    .reduce((sum, q) => sum + Number((task ? q.tasks.find((a) => a.task === task) : q.activity)?.[count] ?? 0), 0);
