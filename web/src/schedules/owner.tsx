/* The owner of a schedule, as the node reports it. */
import type { Schedule, ScheduleSpec } from '../api/types';
import { plain } from '../ui/words';

function warning({ owner }: Schedule): string {
  const name = plain(owner?.name ?? '');
  const crontab = `${name} on ${plain(owner?.host ?? '') || 'an unknown host'}`;
  switch (owner?.kind) {
    case 'OWNER_KIND_FILE':
    case 'OWNER_KIND_PIPE':
    case 'OWNER_KIND_EXTERNAL':
      return `This schedule is managed by ${name}. Applying that file again overwrites changes made here, and recreates the schedule if it was renamed or deleted.`;
    case 'OWNER_KIND_APP':
      return `This schedule is declared by the app ${name}. Its next deployment overwrites changes made here, and deletes the schedule unless the app declares it under this name.`;
    case 'OWNER_KIND_IMPORT':
      return `This schedule was imported from ${crontab}. Importing that crontab again overwrites its times, time zone, command, environment, user and directory, and keeps the other settings.`;
    case 'OWNER_KIND_MIRROR':
      return `This schedule mirrors an entry of ${crontab}. Edit that file to change its times, time zone, command, environment, user or directory.`;
    case 'OWNER_KIND_NONE':
    case undefined:
      return '';
  }
}

/* Warns that the owner can undo a change. */
export function Managed({ s }: { s: Schedule }) {
  const text = warning(s);
  return text ? <p class="why warn">{text}</p> : null;
}

/* Returns the definition of a copy, which the original's owner must not delete. */
export function copyOf({ spec, owner }: Schedule): ScheduleSpec {
  const labels = Object.entries(spec.labels).filter(([key]) => !owner?.labels.includes(key));
  return { ...spec, name: `${spec.name}-copy`, source: '', labels: Object.fromEntries(labels) };
}

/* Returns an earlier definition of a schedule, with its present name and owner. */
export function withOwnerOf({ spec, owner }: Schedule, earlier: ScheduleSpec): ScheduleSpec {
  const marks = Object.entries(spec.labels).filter(([key]) => owner?.kind !== 'OWNER_KIND_EXTERNAL' && owner?.labels.includes(key));
  return { ...earlier, name: spec.name, labels: { ...Object.fromEntries(marks), ...earlier.labels } };
}
