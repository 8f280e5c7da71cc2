/* What to do about an alarm: docs/operations/monitoring.md#alarms, in short. */

export interface Cure {
  advice: string;
  commands: string[];
}

const rules: [RegExp, string, string[]][] = [
  [/diverged_no_majority/, 'Choose the state to keep and demote the nodes that differ: see "No state has a majority" in the troubleshooting guide.', ['chronos status']],
  [/diverged:/, 'The node repairs itself as soon as a node of the majority is the leader.', ['chronos status']],
  [/state_repaired/, 'Keep the saved state and report the incident.', ['chronos inspect state DATA_DIR --diverged']],
  [/disk_full/, 'Free disk space on that host or enlarge the file system. Do not delete anything in the data directory.', ['df -h']],
  [/clock_suspect/, 'Check time synchronization on that host.', ['timedatectl status']],
  [/scrub/, 'No data was lost. Check the disk of that host.', ['smartctl --health DISK']],
  [/backup_/, 'Check that the backup directory is mounted, writable and has free space. Until then, take backups manually.', ['chronos backup create FILE']],
  [/cannot start jobs|gets no work/, 'Fix the cause on that host. The worker resumes automatically.', []],
];

export function cureOf(alarm: string): Cure {
  // Many alarms name the command themselves.
  const named = [...alarm.matchAll(/"(chronos [^"]+)"/g)].map((m) => m[1] ?? '');
  const job = /no_worker: job (\S+)/.exec(alarm)?.[1];
  if (job)
    return {
      advice: 'Start a worker with these labels, or cancel the job.',
      commands: [`chronos why ${job}`, `chronos job cancel ${job}`],
    };
  if (named.length > 0) return { advice: '', commands: named };
  const rule = rules.find(([pattern]) => pattern.test(alarm));
  return rule ? { advice: rule[1], commands: rule[2] } : { advice: '', commands: ['chronos status'] };
}
