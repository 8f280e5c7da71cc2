/* What to do about an alarm: docs/operations.md#alarms, in short. */

export interface Cure {
  advice: string;
  commands: string[];
}

const rules: [RegExp, string, string[]][] = [
  [/diverged_no_majority/, 'Choose the state to keep and demote the nodes that differ: see "Diverged nodes" in the operations manual.', ['chronos cluster status']],
  [/diverged:/, 'The node repairs itself as soon as a node of the majority leads.', ['chronos cluster status']],
  [/state_repaired/, 'Keep the saved state and report the incident.', ['chronos inspect state DATA_DIR --diverged']],
  [/disk_full/, 'Make room on that host or enlarge the file system. Delete nothing in the data directory.', ['df -h']],
  [/clock_suspect/, 'Look after the time service of that host.', ['timedatectl status']],
  [/scrub/, 'Nothing is lost. Look after the disk of that host.', ['smartctl --health DISK']],
  [/backup_/, 'Make room in the backup directory, mount or repair it. Until then, make one by hand.', ['chronos backup create FILE']],
  [/gets no work/, 'Mend the cause on that host. The worker looks again by itself.', []],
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
  return rule ? { advice: rule[1], commands: rule[2] } : { advice: '', commands: ['chronos cluster status'] };
}
