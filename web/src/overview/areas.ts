/* Assigns the causes of the node's verdict to the parts of the cluster. Only those causes determine the state of a part, except
 * that a queue or task without a worker is shown before the node has raised its alarm. */
import { healthReasonLabels } from '../../generated/labels';
import type { Alarm, ApprovalStatus, ClusterStatus, HealthReason, Queue, Schedule, Severity, VerdictCause } from '../api/types';
import { alarmsOf, isStall } from '../diagnosis/alarms';
import { lacksWorker, queueLacksWorker } from '../jobs/counts';
import type { Groups } from '../jobs/failures';
import type { ScheduleProblem } from '../schedules/problems';
import type { Found } from '../ui/list';
import { bySeverity, countText, labelOf, plain, type Tone } from '../ui/words';

const NAMES_SHOWN = 3;

export interface Work {
  unwell: Found<ScheduleProblem>;
  paused: Found<Schedule>;
  upcoming: Schedule[];
  queues: Queue[];
  failed: Groups;
  retrying: Groups;
  approvals: Found<ApprovalStatus>;
}

export interface Area {
  title: string;
  href: string;
  tone: Tone; // "quiet" if the state is unknown
  problems: string[]; // the stalls, and then the most severe first
  affected: string[]; // the first names of the queues or tasks that have the first problem
  notes: string[]; // other facts that may be of interest
  summary: string;
}

export const toneOf = (severity: Severity): Tone =>
  severity === 'SEVERITY_CRITICAL' ? 'bad' : severity === 'SEVERITY_WARNING' ? 'warn' : 'ok';

/* The part and the text of each cause that concerns the whole cluster. */
const ofCluster: Record<string, [string, string]> = {
  no_leader: ['node', 'no quorum'],
  work_paused: ['node', 'all work paused'],
  no_live_worker: ['worker', 'no live worker'],
};

type Problem = [Tone, string, names?: string[]];

/* Returns one problem for each kind of problem of schedules, such as "2 failing". */
function scheduleProblems(causes: VerdictCause[]): Problem[] {
  const counts = new Map<string, [Tone, number]>();
  for (const { name, count, severity } of causes) {
    if (name === 'schedules_over_1000') continue; // The other causes count those schedules.
    const reason = name.replace('schedule_', 'health_reason_').toUpperCase() as HealthReason;
    const word = labelOf(healthReasonLabels, reason, name === 'schedules_unchecked' ? 'not checked' : 'unhealthy');
    const [tone, earlier] = counts.get(word) ?? ['warn', 0];
    counts.set(word, [tone === 'bad' ? tone : toneOf(severity), earlier + count]);
  }
  return [...counts].map(([word, [tone, count]]) => [tone, `${count.toLocaleString('en')} ${word}`]);
}

function areaOf({ name, subject }: Alarm): string {
  if (name === 'calendar') return 'schedule';
  if (name === 'no_worker') return 'worker';
  return ['schedule', 'task', 'queue', 'worker'].includes(subject.kind) ? subject.kind : 'node';
}

/* @work is undefined while it is unknown. @schedules is the text for the number of schedules. */
export function areasOf(s: ClusterStatus, work: Work | undefined, schedules: string): Area[] {
  const causes = s.verdict?.causes ?? [];
  // Without a leader, the node judges only the disks. During the alarm "upgrade", no part works.
  const isJudged = s.leader_id > 0 && !s.active_alarms.some(({ name }) => name === 'upgrade');
  const ofSchedules = causes.filter((c) => c.source === 'VERDICT_SOURCE_SCHEDULES');
  const queues = work?.queues ?? [];
  const ofTasks = new Set(alarmsOf(s).flatMap(({ subject }) => (subject.kind === 'task' ? subject.queue : [])));
  // The problem of a task is also one of its queue, as on the Queues page.
  const derived: [kind: string, names: string[], suffix: string][] = [
    ['queue', queues.filter(queueLacksWorker).map((q) => q.name), 'without a worker'],
    ['queue', [...ofTasks], 'with a task alarm'],
    ['task', queues.flatMap((q) => q.tasks.filter((a) => lacksWorker(q, a)).map((a) => a.task)), 'without a worker'],
  ];
  const area = (kind: string, title: string, href: string, summary: string, notes: (string | false)[] = []): Area => {
    const alarms = alarmsOf(s).filter((alarm) => areaOf(alarm) === kind);
    const own = causes.filter((c) => c.source === 'VERDICT_SOURCE_CLUSTER' && (ofCluster[c.name]?.[0] ?? 'node') === kind);
    const unhealthy = kind === 'schedule' ? ofSchedules : [];
    const found = [
      ...own.map((c): Problem => [toneOf(c.severity), ofCluster[c.name]?.[1] ?? c.text]),
      ...scheduleProblems(unhealthy),
    ];
    const mine = derived.filter(([of, names]) => of === kind && names.length > 0);
    for (const [, names, suffix] of mine) found.push(['warn', `${countText(names.length, kind)} ${suffix}`, names]);
    const others = alarms.filter((alarm) => !isStall(alarm));
    if (others[0]) found.push([toneOf(others[0].severity), countText(others.length, 'alarm')]);
    const tones = [...found.map(([tone]) => tone), ...[...unhealthy, ...alarms].map((x) => toneOf(x.severity))];
    const stalls = new Set(alarms.filter(isStall).map((alarm) => alarm.name.replace('_', ' ')));
    const sorted = bySeverity(found);
    const problems = [...stalls, ...sorted.map(([, text]) => text)];
    const names = (stalls.size > 0 ? [] : (sorted[0]?.[2] ?? [])).map((name) => plain(name));
    const affected = names.length > NAMES_SHOWN ? [...names.slice(0, NAMES_SHOWN), '…'] : names;
    const tone = tones.includes('bad')
      ? 'bad'
      : tones.includes('warn')
        ? 'warn'
        : isJudged && (work || kind !== 'queue')
          ? 'ok'
          : 'quiet';
    return { title, href, tone, problems, affected, notes: notes.filter((note) => note !== false), summary };
  };
  const note = (count: number | undefined, noun: string, suffix = ''): string | false =>
    Boolean(count) && countText(count ?? 0, noun) + suffix;
  const tasks = new Set(queues.flatMap((q) => q.tasks.map((a) => a.task)));
  const reachable = s.nodes.filter((n) => n.is_alive).length;
  return [
    area('schedule', 'Schedules', '#/schedules', schedules, [
      note(work?.approvals.items.length, 'open approval', work?.approvals.next ? ' or more' : ''),
      note(work?.paused.items.length, 'schedule', work?.paused.next ? ' or more paused' : ' paused'),
    ]),
    area(
      'task',
      'Tasks and jobs',
      work?.failed.total ? '#/failures' : work?.retrying.total ? '#/retries' : '#/jobs',
      work ? countText(tasks.size, 'task') : '',
      [note(work?.failed.total, 'open failure'), note(work?.retrying.total, 'job', ' retrying')],
    ),
    area('queue', 'Queues', '#/queues', work ? countText(queues.length, 'queue') : '', [
      note(queues.filter((q) => q.paused).length, 'queue', ' paused'),
      note(queues.flatMap((q) => q.tasks).filter((a) => a.paused).length, 'task', ' paused'),
      note(queues.filter((q) => q.open_circuits > 0).length, 'queue', ' with an open circuit'),
    ]),
    area('worker', 'Workers', '#/cluster', `${String(s.worker_counts?.connected ?? 0)} connected`),
    area('node', 'Nodes', '#/cluster', `${String(reachable)} of ${String(s.nodes.length)} reachable`, [
      note(s.nodes.filter((n) => n.draining).length, 'node', ' drained'),
    ]),
  ];
}
