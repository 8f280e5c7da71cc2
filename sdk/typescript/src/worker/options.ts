// The options of a worker, with their checks and defaults.
import * as os from 'node:os';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import { APP_LABEL, LABELS_MAX } from '../common/namespace';
import { isContainer } from '../common/paths';
import { checkOptions } from '../common/settings';
import type { Registry } from '../handler/registry';
import { isInspectable } from './debugging';
import type { PoolOptions } from './pool';

export interface WorkerOptions {
  /** At most this many handlers run at a time. The default is 10, or the number of CPUs with `isolate`. */
  concurrency?: number | undefined;
  /**
   * The worker takes only the jobs of these queues. The default is the queues of its token, or else all queues. An
   * object has the concurrency of each queue.
   */
  queues?: readonly string[] | Readonly<Record<string, number>> | undefined;
  /** The worker uses this token instead of the app's, which then needs only the role submitter. */
  token?: string | undefined;
  /** The worker's token is in this file, which is read again when it changes. */
  tokenFile?: string | undefined;
  /** The worker's id is this name and a random suffix. The default is the host name. */
  name?: string | undefined;
  /** A job's `require` and `prefer` select workers by these labels. */
  labels?: Readonly<Record<string, string>> | undefined;
  /** While handlers are short, the worker fetches jobs in advance. This option limits their number, and 0 turns it off. */
  prefetch?: number | undefined;
  /** The prefetched jobs that wait for a handler are the work of this time: 30 by default, and at most 250. */
  prefetchMs?: number | undefined;
  /** When the worker stops, running handlers have this long to finish. The default is 25 seconds. */
  drainTimeoutMs?: number | undefined;
  /** The worker stops after it has had no job for this long. By default, it keeps running. */
  exitWhenIdleMs?: number | undefined;
  /** If true, the worker starts although the app's schedules have never been synchronized, as during a migration. */
  allowMissingSchedules?: boolean | undefined;
  /** Receives warnings, such as an unreachable node. By default they are written to standard error. */
  log?: ((message: string) => void) | undefined;
  /**
   * If true, the worker wraps the method `write` of stdout and stderr, so that printed text becomes the job's output.
   * Without `isolate`, text from the callback of a shared connection can reach another job's output. The default is false.
   * `Context.log` always works.
   */
  captureLogs?: boolean | undefined;
  /**
   * Runs each handler in a process that the worker can kill. Each process runs a script up to its call of `app.run()`.
   * The value is the script's path or URL, or true for the main script.
   */
  isolate?: boolean | string | URL | undefined;
  /** Unless this is false, each process of `isolate` opens an inspector port on 127.0.0.1 if the worker was started with --inspect. */
  inspectProcesses?: boolean | undefined;
  /** With `isolate`, a process is replaced after this many attempts. */
  maxJobs?: number | undefined;
  /** With `isolate`, a process is replaced if it has more resident memory than this after an attempt. */
  maxMemoryMiB?: number | undefined;
}

const OPTIONS = [
  'concurrency',
  'queues',
  'token',
  'tokenFile',
  'name',
  'labels',
  'prefetch',
  'prefetchMs',
  'drainTimeoutMs',
  'exitWhenIdleMs',
  'allowMissingSchedules',
  'log',
  'captureLogs',
  'isolate',
  'inspectProcesses',
  'maxJobs',
  'maxMemoryMiB',
] as const;
const SLOTS_MAX = 10_000;
const PREFETCH_MS_MAX = 250;

type SessionOptions = Omit<WorkerOptions, 'queues'> & { queues?: readonly string[] | undefined };

function wholeNumber(name: string, value: number, min: number, max = SLOTS_MAX): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw new RangeError(`${name} must be a whole number from ${min} to ${max}, but it is ${inspect(value)}`);
}

function limit(name: 'maxJobs' | 'maxMemoryMiB', options: WorkerOptions): number {
  const value = options[name];
  if (value === undefined) return Infinity;
  if (!options.isolate) throw new TypeError(`${name} replaces handler processes, so it needs the option isolate`);
  return wholeNumber(name, value, 1, Number.MAX_SAFE_INTEGER);
}

function argvOf(script: true | string | URL, isEmbedded: boolean): string[] {
  if (script instanceof URL || String(script).startsWith('file:')) return [fileURLToPath(String(script))];
  if (script !== true) return [resolve(script)];
  // With --eval, the first argument is not a script.
  if (isEmbedded || !process.argv[1] || process.execArgv.some((flag) => /^(-e|-p|-pe|--eval|--print)\b/.test(flag))) {
    throw new TypeError('isolate cannot run this program again; set it to the path of a script that calls app.run()');
  }
  return process.argv.slice(1);
}

function matches(pattern: string, queue: string): boolean {
  return new RegExp(`^${pattern.split('*').map((part) => RegExp.escape(part)).join('.*')}$`).test(queue);
}

/** @internal Returns true if the session of the app's own queue takes the jobs that other programs submit without one. */
export function addsDefaultQueue(sessions: readonly SessionOptions[], { schemas, tasks }: Registry): boolean {
  const isServed = sessions.some(({ queues = [] }) => queues.some((queue) => matches(queue, 'default')));
  return schemas.prefix !== '' && !isServed && ![...tasks.values()].some(({ queue }) => ['', 'default'].includes(queue));
}

/** @internal Returns the options of each session of a worker. */
export function splitByQueue(options: WorkerOptions): SessionOptions[] {
  checkOptions('a worker', options, OPTIONS);
  const limits: unknown = options.queues;
  if (!isContainer(limits) || Array.isArray(limits)) return [options as SessionOptions];
  if (Symbol.iterator in limits) throw new TypeError('queues must be an array or a plain object');
  const queues = Object.keys(limits);
  if (queues.length === 0) return [{ ...options, queues }];
  if (options.concurrency !== undefined) throw new TypeError('queues has the concurrency of each queue, so remove concurrency');
  for (const queue of queues) {
    const other = queues.find((name) => name !== queue && matches(queue, name));
    if (other) throw new RangeError(`queues has two limits for the queue ${other}, because ${queue} matches it too`);
  }
  return queues.map((queue) => (
    { ...options, queues: [queue], concurrency: wholeNumber(`the concurrency of ${queue}`, limits[queue] as number, 1) }
  ));
}

/** @internal */
export type ResolvedOptions = ReturnType<typeof resolveWorkerOptions>;

/** @internal Fills in the defaults of a session's options. Throws if an option is invalid. */
export function resolveWorkerOptions(options: SessionOptions, registry: Registry, isEmbedded: boolean, addsDefault: boolean) {
  const { appName } = registry;
  const hasRoom = Object.keys(options.labels ?? {}).length < LABELS_MAX;
  const { isolate = false, drainTimeoutMs = 25_000, captureLogs: capturesLogs = false } = options;
  const concurrency = wholeNumber('concurrency', options.concurrency ?? (isolate ? os.availableParallelism() : 10), 1);
  if (!(drainTimeoutMs >= 0)) throw new RangeError('drainTimeoutMs must be a number that is not negative');
  if (!((options.exitWhenIdleMs ?? 1) > 0)) throw new RangeError('exitWhenIdleMs must be a positive number');
  if (options.queues?.length === 0) throw new RangeError('queues is empty; omit it to take the jobs of all queues');
  if (isolate && process.platform === 'win32') {
    throw new TypeError('isolate needs process groups, which Windows lacks; run the worker in WSL or in a container');
  }
  const limits = { maxJobs: limit('maxJobs', options), maxBytes: limit('maxMemoryMiB', options) * 2 ** 20 };
  const { inspectProcesses: inspects = true } = options;
  const pool: PoolOptions | undefined = isolate
    ? { argv: argvOf(isolate, isEmbedded), size: concurrency, opensInspectors: inspects && isInspectable(), ...limits }
    : undefined;
  return {
    ...options,
    labels: appName && hasRoom ? { [APP_LABEL]: appName, ...options.labels } : options.labels,
    extraQueues: addsDefault && options.queues?.includes(appName) ? ['default'] : [],
    concurrency,
    drainTimeoutMs,
    capturesLogs,
    pool,
    prefetch: Math.min(wholeNumber('prefetch', options.prefetch ?? SLOTS_MAX, 0), SLOTS_MAX - concurrency),
    prefetchMs: wholeNumber('prefetchMs', options.prefetchMs ?? 30, 1, PREFETCH_MS_MAX),
    name: options.name ?? os.hostname().replace(/[^\w.-]/g, '-').slice(0, 48),
  };
}
