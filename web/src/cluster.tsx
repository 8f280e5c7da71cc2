/* Nodes, workers, queues, and what is wrong with them, each with the command that cures it. */
import type { ComponentChildren } from 'preact';
import { call } from './api';
import { cureOf } from './cures';
import { useLoad } from './load';
import type { ClusterStatus, NodeStatus, Queue, WorkerStatus } from './types';
import { Command, Facts, Heading, Shown, State, Time } from './ui';
import { bytesText, elapsedText, plain, type Tone } from './words';

const REFRESH_MS = 3000;
const QUEUES = 200;

function Cures({ text, title, children }: { text: string; title: string; children: ComponentChildren }) {
  return (
    <li>
      {title && <strong>{title} </strong>}
      <span>{plain(text)}</span>
      {children}
    </li>
  );
}

/* Empty when all is well, and then it says so. */
function Alarms({ s }: { s: ClusterStatus }) {
  const isWell = s.alarms.length === 0 && !s.work_paused && s.leader_id > 0 && !s.open_change;
  if (isWell)
    return (
      <p class="well">
        <State state={['Healthy', 'ok']} />
      </p>
    );
  return (
    <section aria-labelledby="alarms-title">
      <h2 id="alarms-title">Alarms</h2>
      <ul class="alarms">
        {s.leader_id === 0 && (
          <Cures title="No leader:" text="the cluster has no quorum. Start the nodes that are down.">
            <Command text="chronos status --local" />
          </Cures>
        )}
        {s.work_paused && (
          <Cures title="Paused:" text={`no jobs start and no schedules fire. ${s.work_pause_reason}`}>
            <Command text="chronos cluster resume" />
          </Cures>
        )}
        {s.alarms.map((alarm) => {
          const cure = cureOf(alarm);
          return (
            <Cures key={alarm} title="" text={alarm.replace(/: "chronos [^"]+"$/, ':')}>
              {cure.advice && <p>{cure.advice}</p>}
              {cure.commands.map((c) => (
                <Command key={c} text={c} />
              ))}
            </Cures>
          );
        })}
        {s.open_change && (
          <Cures title="Membership change in progress:" text={s.open_change}>
            {null}
          </Cures>
        )}
      </ul>
    </section>
  );
}

function nodeState(n: NodeStatus): [string, Tone] {
  if (!n.is_alive) return ['unreachable', 'bad'];
  if (n.draining) return ['draining', 'warn'];
  return n.role === 'leader' ? ['leader', 'ok'] : [n.role || 'unknown', 'ok'];
}

function Nodes({ nodes }: { nodes: NodeStatus[] }) {
  return (
    <table class="list cards">
      <caption><h2>Nodes</h2></caption>
      <thead>
        <tr>
          <th scope="col">Node</th>
          <th scope="col">State</th>
          <th scope="col">Membership</th>
          <th scope="col">Client address</th>
          <th scope="col" class="number">Applied index</th>
          <th scope="col" class="number">Disk free</th>
          <th scope="col">Version</th>
        </tr>
      </thead>
      <tbody>
        {nodes.map((n) => (
          <tr key={n.id}>
            <th scope="row">{n.id}</th>
            <td>
              <State state={nodeState(n)} />
              {n.draining && <Command text={`chronos cluster undrain ${String(n.id)}`} />}
            </td>
            <td data-label="Membership">{n.membership}</td>
            <td data-label="Client address">{plain(n.client_address || '-')}</td>
            <td class="number" data-label="Applied index">{n.applied_index}</td>
            <td class="number" data-label="Disk free">{n.disk_free_bytes > 0 ? bytesText(n.disk_free_bytes) : '-'}</td>
            <td data-label="Version">{plain(n.version || '-')}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

const workerTones: Record<string, Tone> = {
  live: 'ok',
  draining: 'warn',
  held_off: 'bad',
  unreachable: 'bad',
  lost: 'bad',
  awaited: 'quiet',
};

/* Its alarm, where it has one, names the command. */
const workerCures: Record<string, (id: string) => string> = {
  lost: (id) => `chronos worker forget ${id}`,
  unreachable: (id) => `chronos worker declare-lost ${id}`,
};

function Workers({ workers }: { workers: WorkerStatus[] }) {
  if (workers.length === 0)
    return (
      <section>
        <h2>Workers</h2>
        <p>
          No worker has registered, so no jobs can run. <Command text="chronos worker --help" />
        </p>
      </section>
    );
  return (
    <table class="list cards">
      <caption><h2>Workers</h2></caption>
      <thead>
        <tr>
          <th scope="col">Worker</th>
          <th scope="col">State</th>
          <th scope="col">Running</th>
          <th scope="col">Heartbeat</th>
          <th scope="col">Labels</th>
        </tr>
      </thead>
      <tbody>
        {workers.map((w) => (
          <tr key={w.id}>
            <th scope="row">{plain(w.id)}</th>
            <td>
              <State state={[w.state.replace('_', ' '), workerTones[w.state] ?? 'quiet']} />
              {w.trouble && <p class="cause">{plain(w.trouble)}</p>}
              {workerCures[w.state] && <Command text={workerCures[w.state]?.(w.id) ?? ''} />}
            </td>
            <td>
              <svg class="gauge" viewBox="0 0 56 6" aria-hidden="true">
                <rect width={(56 * Math.min(w.running, w.slots)) / Math.max(w.slots, 1)} height={6} rx={3} />
              </svg>
              {w.running} of {w.slots}
            </td>
            <td data-label="Heartbeat">{w.last_heartbeat_ms < 0 ? 'never' : `${elapsedText(w.last_heartbeat_ms)} ago`}</td>
            <td class="long" data-label="Labels">{plain(Object.entries(w.labels).map(([k, v]) => `${k}=${v}`).join(', ') || '-')}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function limitsOf({ settings: s }: Queue): string {
  const limits = [
    s.max_running > 0 && `${String(s.max_running)} running`,
    s.max_running_per_key > 0 && `${String(s.max_running_per_key)} running per key`,
    s.fair && 'round-robin by key',
    s.rate && `${String(s.rate.starts)} starts per ${elapsedText(s.rate.period_ms)}`,
    s.max_pending > 0 && `${String(s.max_pending)} pending`,
  ];
  return limits.filter(Boolean).join(', ') || 'none';
}

function Queues({ queues }: { queues: Queue[] }) {
  if (queues.length === 0) return null;
  return (
    <table class="list cards">
      <caption><h2>Queues</h2></caption>
      <thead>
        <tr>
          <th scope="col">Queue</th>
          <th scope="col">State</th>
          <th scope="col" class="number">Running</th>
          <th scope="col" class="number">Pending</th>
          <th scope="col">Limits</th>
        </tr>
      </thead>
      <tbody>
        {queues.map((q) => (
          <tr key={q.name}>
            <th scope="row">{plain(q.name)}</th>
            <td>
              <State state={q.paused ? ['paused', 'warn'] : ['active', 'ok']} />
              {q.paused && (
                <>
                  {q.pause_reason && <p class="cause">{plain(q.pause_reason)}</p>}
                  <Command text={`chronos queue resume ${q.name}`} />
                </>
              )}
            </td>
            <td class="number" data-label="Running">{q.running}</td>
            <td class="number" data-label="Pending">{q.pending}</td>
            <td class="long" data-label="Limits">{limitsOf(q)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function Cluster() {
  const loaded = useLoad(
    '',
    async () => {
      const [status, { queues }] = await Promise.all([call('GetClusterStatus', {}), call('ListQueues', { page_size: QUEUES })]);
      return { status, queues };
    },
    REFRESH_MS,
  );
  return (
    <>
      <Heading title="Cluster" />
      <Shown of={loaded}>
        {({ status: s, queues }) => (
          <>
            <Alarms s={s} />
            <Nodes nodes={s.nodes} />
            <Workers workers={s.workers} />
            <Queues queues={queues} />
            <h2>Summary</h2>
            <Facts
              isWide
              rows={[
                ['Pending jobs', String(s.jobs_pending)],
                ['Running jobs', String(s.jobs_running)],
                ['Completed jobs', String(s.jobs_completed)],
                ['Failed jobs', String(s.jobs_failed)],
                ['Cancelled jobs', String(s.jobs_cancelled)],
                ['Schedules', String(s.schedules)],
                ['Paused since', s.work_paused && <Time ms={s.work_paused_ms} exact />],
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
