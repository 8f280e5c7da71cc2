/* Nodes, workers, and what is wrong with them. */
import { Audit, Notifiers, Tokens } from './admin';
import { Alarms } from '../diagnosis/alarms';
import { reportStop } from '../schedules/lost';
import { call, isScoped, may } from '../api/api';
import { useLoad } from '../api/load';
import { LoginRules } from './login_rules';
import { Secrets } from './secrets';
import { report } from '../ui/outcome';
import { loadStatus, status } from '../ui/status';
import { suggestion, Suggestions } from '../diagnosis/suggestions';
import type { ActionKind, BackupStatus, ClusterStatus, NodeStatus, WorkerStatus } from '../api/types';
import { Act, ask, Command, Empty, Facts, Gauge, Heading, Shown, Stale, State, Table, Time } from '../ui/ui';
import { bytesText, capitalized, elapsedText, plain, type Tone } from '../ui/words';

const REFRESH_MS = 3000;

function nodeState(n: NodeStatus): [string, Tone] {
  if (!n.is_alive) return ['unreachable', 'bad'];
  if (n.quarantined) return ['quarantined', 'bad'];
  if (n.alarms.some((line) => /^(disk|replication)_stalled:/.test(line))) return ['stalled', 'bad'];
  if (n.draining) return ['draining', 'paused'];
  return n.role === 'leader' ? ['leader', 'ok'] : [n.role || 'unknown', 'ok'];
}

/* Returns the node whose drain applies to a worker, if there is one. */
function drainedNodeOf({ nodes, workers }: ClusterStatus, id: string): NodeStatus | undefined {
  const w = workers.find((x) => x.id === id && !x.remote);
  return w && nodes.find((n) => n.draining && n.id === (w.home_node_id || w.node_id));
}

function Drain(props: {
  name: string;
  target: { node_id: number } | { worker_id: string };
  isDraining: boolean;
  reload: () => void;
}) {
  const { name, isDraining } = props;
  const who = 'node_id' in props.target ? 'The workers of its host receive' : 'It receives';
  const text = `${who} no new jobs. Running jobs may finish.`;
  const act = async (): Promise<void> => {
    if (!isDraining && !(await ask({ title: `Drain ${name}?`, text, label: 'Drain', isDanger: true }))) return;
    const response = await call('SetDrain', { ...props.target, on: !isDraining });
    const { stop } = response;
    const node = isDraining && 'worker_id' in props.target && drainedNodeOf(await loadStatus(), props.target.worker_id);
    report(
      { ...response, changed: !isDraining || Boolean(stop) },
      `The drain of ${name} has ${isDraining ? 'ended' : 'started'}.`,
      {
        unchanged: `${capitalized(name)} has no drain of its own.`,
        warnings: node ? [`it stays drained, because node ${String(node.id)} is drained; undrain that node`] : [],
      },
    );
    props.reload();
    await reportStop({ stop }, { hosts: stop?.hosts });
  };
  return may('SetDrain') && status.value?.leader_id !== 0 ? (
    <Act label={isDraining ? 'Undrain' : 'Drain'} about={name} act={act} />
  ) : null;
}

/* A node does not report its host name, so the table shows those of the workers that are connected to it. */
function Nodes({ s, reload }: { s: ClusterStatus; reload: () => void }) {
  return (
    <Table
      title="Nodes"
      columns={['Node', 'State', 'Worker hosts', 'Membership', 'Client address', 'Applied index', 'Disk free', 'Version', '']}
      rows={s.nodes.map((n) => [
        String(n.id),
        String(n.id),
        <State state={nodeState(n)} />,
        [...new Set(s.workers.filter((w) => (w.home_node_id || w.node_id) === n.id && w.host).map((w) => w.host))].join(', ') ||
          '-',
        n.membership,
        n.client_address || '-',
        n.applied_index,
        n.disk_free_bytes > 0 ? bytesText(n.disk_free_bytes) : '-',
        n.version || '-',
        <Drain name={`node ${String(n.id)}`} target={{ node_id: n.id }} isDraining={n.draining} reload={reload} />,
      ])}
    />
  );
}

const workerTones: Record<string, Tone> = {
  live: 'ok',
  draining: 'paused',
  held_off: 'bad',
  unreachable: 'bad',
  lost: 'bad',
  awaited: 'quiet',
};

function WorkerRemedy({ worker: { id, state }, reload }: { worker: WorkerStatus; reload: () => void }) {
  const kinds: Record<string, ActionKind | undefined> = {
    lost: 'ACTION_KIND_FORGET_WORKER',
    unreachable: 'ACTION_KIND_DECLARE_WORKER_LOST',
  };
  const kind = kinds[state];
  return kind ? <Suggestions actions={[suggestion(kind, { kind: 'worker', id })]} reload={reload} /> : null;
}

const NAMES_SHOWN = 10;

function TaskLinks({ tasks }: { tasks: string[] }) {
  const links = tasks.slice(0, NAMES_SHOWN).map((task, i) => (
    <>
      {i > 0 && ', '}
      <a href={`#/jobs?task=${encodeURIComponent(task)}`}>{task}</a>
    </>
  ));
  return (
    <span>
      {links}
      {tasks.length > NAMES_SHOWN && ` and ${String(tasks.length - NAMES_SHOWN)} more`}
    </span>
  );
}

/* Lists either the workers that run commands or the application workers. */
function WorkerTable({ workers, isApplication, reload }: { workers: WorkerStatus[]; isApplication: boolean; reload: () => void }) {
  const own = workers.filter((w) => w.tasks.length > 0 === isApplication);
  if (own.length === 0) return null;
  return (
    <Table
      title={isApplication ? 'Application workers' : 'Workers'}
      columns={[
        'Worker',
        'State',
        isApplication ? 'Tasks' : 'Host',
        'Running',
        'Heartbeat',
        'Queues',
        isApplication ? 'Version' : 'Users',
        'Labels',
        '',
      ]}
      rows={own.map((w) => [
        w.id,
        <a href={`#/jobs?host=${encodeURIComponent(w.id)}`}>{plain(w.id)}</a>,
        <>
          <State state={w.stopped ? ['stopped', 'quiet'] : [w.state.replace('_', ' '), workerTones[w.state] ?? 'quiet']} />
          {w.ephemeral && <span class="quiet problem">ephemeral</span>}
          {w.trouble && <p class="cause">{plain(w.trouble)}</p>}
          {!isApplication && <WorkerRemedy worker={w} reload={reload} />}
        </>,
        isApplication ? <TaskLinks tasks={w.tasks} /> : w.host || '-',
        <>
          <Gauge part={w.running - w.http_running} of={w.slots} />
          {w.running - w.http_running} of {w.slots}
          {w.http_running > 0 && `, HTTP ${String(w.http_running)} of ${String(w.http_slots)}`}
        </>,
        w.last_heartbeat_ms < 0 ? 'unknown' : `${elapsedText(w.last_heartbeat_ms)} ago`,
        w.queues.join(', ') || 'all',
        (isApplication ? w.version : w.users.join(', ')) || '-',
        Object.entries(w.labels)
          .map(([k, v]) => `${k}=${v}`)
          .join(', ') || '-',
        w.state !== 'lost' && (
          <Drain name={`worker ${w.id}`} target={{ worker_id: w.id }} isDraining={w.state === 'draining'} reload={reload} />
        ),
      ])}
    />
  );
}

function Workers({ scaling, ...props }: { workers: WorkerStatus[]; scaling: boolean; reload: () => void }) {
  if (props.workers.length === 0)
    return (
      <section>
        <h2>Workers</h2>
        <p>
          {scaling ? 'No worker is running. Workers start on demand.' : 'No worker has registered, so no jobs can run.'}{' '}
          <Command text="chronos worker --help" />
        </p>
      </section>
    );
  return (
    <>
      <WorkerTable {...props} isApplication={false} />
      <WorkerTable {...props} isApplication />
    </>
  );
}

/* The totals cover all users, so they would mislead a user with a scope. */
const totalsOf = (s: ClusterStatus): [string, string][] => [
  ['Pending jobs', String(s.jobs_pending)],
  ['Running jobs', String(s.jobs_running)],
  ['Completed jobs', String(s.jobs_completed)],
  ['Failed jobs', String(s.jobs_failed)],
  ['Cancelled jobs', String(s.jobs_cancelled)],
  ['Schedules', String(s.schedules)],
];

function Backup({ of }: { of: BackupStatus | undefined }) {
  if (!of) return <>No automatic backup is known.</>;
  return (
    <>
      <Time ms={of.at_ms} />, {bytesText(of.bytes)}, on node {of.node_id}
      {of.on_own_disk && ', and only on its own disk'}
      <code class="variables">{plain(of.file)}</code>
    </>
  );
}

function Status() {
  const loaded = useLoad('', loadStatus, REFRESH_MS);
  return (
    <>
      <Shown of={loaded}>
        {(s) => (
          <>
            <Alarms s={s} reload={loaded.reload} />
            <Nodes s={s} reload={loaded.reload} />
            {/* Only a leader receives the heartbeats of workers. */}
            <Stale value={s.leader_id === 0 || loaded.error !== undefined}>
              <Workers workers={s.workers} scaling={s.scaling} reload={loaded.reload} />
            </Stale>
            <h2>Summary</h2>
            <Facts
              isWide
              rows={[
                ...(isScoped() ? [] : totalsOf(s)),
                ['Paused since', s.work_paused && <Time ms={s.work_paused_ms} exact />],
                ['Last backup', <Backup of={s.last_backup} />],
                ['Feature level', `${String(s.feature_level)}${s.feature_level_pending ? ', about to rise' : ''}`],
                ['Cluster ID', <code>{s.cluster_id}</code>],
                ['Reported by', `node ${String(s.answered_by)}, version ${s.version}`],
              ]}
            />
          </>
        )}
      </Shown>
    </>
  );
}

const tabs = [
  ['', 'Status', Status, 'GetClusterStatus'],
  ['secrets', 'Secrets', Secrets, 'ListSecrets'],
  ['notifiers', 'Notifiers', Notifiers, 'ListNotifiers'],
  ['tokens', 'Tokens', Tokens, 'ListTokens'],
  ['login-rules', 'Login rules', LoginRules, 'ListLoginRules'],
  ['audit', 'Audit', Audit, 'ListAudit'],
] as const;

export function Cluster({ tab }: { tab: string }) {
  const Tab = tabs.find(([path]) => path === tab)?.[2];
  return (
    <>
      <Heading title="Cluster" />
      <nav class="tabs" aria-label="Cluster pages">
        {tabs
          .filter(([, , , method]) => may(method))
          .map(([path, title]) => (
            <a key={path} href={`#/cluster/${path}`} aria-current={path === tab ? 'page' : undefined}>
              {title}
            </a>
          ))}
      </nav>
      {Tab ? <Tab /> : <Empty title="There is no page at this address">Choose one of the pages above.</Empty>}
    </>
  );
}
