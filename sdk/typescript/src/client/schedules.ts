// Makes the cluster's schedules match those that an app declares.
import { APP_LABEL, LABELS_MAX, SDK_LABEL } from '../common/namespace';
import type { JobOptions, Step } from '../common/request';
import { checkOptions } from '../common/settings';
import type { Client } from './client';
import type { Refusal, ScheduleChanges } from './deployment';
import { moduleName, unimported } from './modules';
import { programName } from './program';
import type { ScheduleOptions } from './schedule-calls';

export interface SyncOptions {
  /** If true, the call only returns the changes that it would make. */
  dryRun?: boolean | undefined;
  /** If true, it may delete paused schedules. */
  prunePaused?: boolean | undefined;
  /** If true, it may delete all existing schedules of the app, or those of a module that exists but is not imported. */
  pruneWholeSource?: boolean | undefined;
  /** If true, it may replace schedules of another app, or without an owner. */
  takeOver?: boolean | undefined;
}

/** @internal */
export interface Declaration {
  /** The name with which the schedule was declared. It can lack the namespace. */
  given: string;
  cron: string | readonly string[];
  job: JobOptions | readonly Step[];
  options: ScheduleOptions;
  /** The path of the module that has declared the schedule, or "". */
  module: string;
}

/** Like SDK_LABEL, this label distinguishes programs that were given the same name by mistake. */
const PROGRAM_LABEL = 'chronos.program';
/** Its value is the name of the module that declares the schedule, unless it also creates the app. */
const MODULE_LABEL = 'chronos.module';
/** An error names this many schedules. */
const LISTED_MAX = 20;
const SDK = 'TypeScript';
const OPTION_NAMES = { prune_paused: 'prunePaused: true', prune_whole_source: 'pruneWholeSource: true', take_over: 'takeOver: true' };

/** Returns a refusal if one of the deleted schedules belongs to a module that exists but is not imported. */
async function refuseUnimported(client: Client, app: string, appModule: string, deleted: ReadonlySet<string>): Promise<Refusal | undefined> {
  const modules = new Map<string, string>();
  for await (const { spec } of client.scheduleCalls.listAll({ labels: { [APP_LABEL]: app } })) {
    if (deleted.has(spec.name)) modules.set(spec.name, spec.labels[MODULE_LABEL] ?? '');
  }
  const omitted = unimported(new Set(modules.values()), appModule);
  const lines = [...modules].filter(([, module]) => omitted.has(module)).map(([name, module]) => `\n  ${name} (${module})`);
  if (lines.length === 0) return undefined;
  const list = lines.slice(0, LISTED_MAX).join('') + (lines.length > LISTED_MAX ? `\n  and ${lines.length - LISTED_MAX} more` : '');
  const problem = `the synchronization would delete the schedules of a module that exists but is not imported:${list}`;
  return { option: 'prune_whole_source', message: `${problem}\nImport the module. If its schedules have been removed, add ${OPTION_NAMES.prune_whole_source}.` };
}

/** @internal Makes the declarations the only schedules of the app. `appModule` is the path of the module that has created it. */
export function synchronize(client: Client, app: string, appModule: string, declared: Iterable<Declaration>, given: SyncOptions): Promise<ScheduleChanges> {
  checkOptions('a synchronization', given, ['dryRun', 'prunePaused', 'pruneWholeSource', 'takeOver']);
  const program = programName();
  const requests = Array.from(declared, ({ given: name, cron, job, options, module }) => {
    const labels: Record<string, string | undefined> = { ...options.labels, [APP_LABEL]: app, [SDK_LABEL]: SDK };
    if (program && Object.keys(labels).length < LABELS_MAX) labels[PROGRAM_LABEL] = program;
    const source = moduleName(module, appModule);
    if (/^\P{Cc}{1,63}$/u.test(source) && Object.keys(labels).length < LABELS_MAX) labels[MODULE_LABEL] = source;
    return { ...options, name, cron, job, labels };
  });
  const deployment = { ...given, kind: 'OWNER_KIND_APP', app, sdk: SDK, program, prune: true, optionNames: OPTION_NAMES } as const;
  return client.scheduleCalls.putMany(requests, deployment, given.pruneWholeSource ? undefined : refuseUnimported.bind(undefined, client, app, appModule));
}
