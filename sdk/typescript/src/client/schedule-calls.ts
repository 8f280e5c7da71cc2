// Reads, stores, pauses, deletes and triggers schedules.
import { checkDayFields } from '../common/advice';
import { ChronosError, hasCode } from '../common/errors';
import { encode } from '../common/json';
import { LABELS_MAX, type Namespace, NAMESPACE_LABEL } from '../common/namespace';
import { wireForm, type WithDates } from '../common/options';
import { DECLARATIONS_LEVEL } from '../common/release';
import { script } from '../common/repeated-start';
import { isSteps, type JobOptions, prefixed, specOf, type Step, stepOf } from '../common/request';
import type * as api from '../common/schema';
import { checkOptions } from '../common/settings';
import { snapshot } from '../common/snapshot';
import { sendable } from '../common/values';
import type { TaskSchemas } from '../handler/task-schemas';
import type { Connection } from './connection';
import { type Definition, type DeletionCheck, deploy, type Deployment, type ScheduleChanges } from './deployment';
import type { Encoder } from './encoder';
import { inheritableOf } from './inheritance';

/** The other fields of a schedule's definition, such as `timeZone` and `overlap`. */
export type ScheduleOptions = WithDates<
  Omit<api.Input<api.ScheduleSpec>, 'name' | 'cron' | 'job' | 'steps'>,
  'startMs' | 'endMs'
>;

/** The parameters of a run. They are sent as strings. */
export type Params = Record<string, string | number | bigint | boolean>;

export type TriggerOptions = Pick<
  api.Input<api.TriggerScheduleRequest>,
  'ignoreOverlap' | 'idempotencyKey' | 'runDependents' | 'skipDependents'
>;

/** The filters of a list of schedules. */
export interface ScheduleFilter {
  /** The name starts with this string. */
  prefix?: string | undefined;
  /** The schedule has all of these labels. */
  labels?: Record<string, string> | undefined;
  onlyPaused?: boolean | undefined;
  onlyUnhealthy?: boolean | undefined;
}

export interface PauseOptions {
  /** The pause ends at this time. By default, it lasts until the schedule is resumed. */
  untilMs?: number | Date | undefined;
  /** This reason is shown with the paused schedule. */
  reason?: string | undefined;
}

/** A schedule for `Client.scheduleMany`, with the arguments and the options of `Client.schedule`. */
export type ScheduleRequest = ScheduleOptions & {
  name: string;
  cron: string | readonly string[];
  job: JobOptions | readonly Step[];
};

/** The options that each job of a schedule could inherit from a worker. */
type Inheritable = (keyof JobOptions)[][];

function inheritableIn({ job }: ScheduleRequest): Inheritable {
  return isSteps(job) ? job.map((step) => inheritableOf(step.job)) : [inheritableOf(job)];
}

/** @internal */
export class ScheduleCalls {
  /** The cluster is known to have reached this feature level. */
  #level = 0;

  constructor(
    private readonly client: { readonly namespace: Namespace; readonly schemas: TaskSchemas },
    private readonly connection: Connection,
    private readonly encoder: Encoder,
    private readonly newKey: () => string,
  ) {}

  /** Creates a schedule, or replaces its definition. */
  async put(request: ScheduleRequest): Promise<api.Schedule> {
    const definition = await this.#define(request, inheritableIn(request), this.#mayInherit.bind(this));
    const current = script.isRepeated && (await this.get(request.name));
    if (current) return current; // The next deployment may already have changed it.
    await deploy(this.connection, [definition], this.#withoutOwner());
    return this.#read(definition.name);
  }

  /** Makes the cluster match the requests. By default, it replaces schedules of any owner, and deletes none. */
  async putMany(requests: Iterable<ScheduleRequest>, deployment = this.#withoutOwner(), checkDeletion?: DeletionCheck): Promise<ScheduleChanges> {
    // A process that is replaced after the next deployment would otherwise restore the old schedules.
    if (script.isRepeated) return { created: [], updated: [], deleted: [] };
    const definitions: Definition[] = [];
    let verdict: Promise<boolean> | undefined;
    const mayInherit = async (): Promise<boolean> => deployment.kind === 'OWNER_KIND_NONE' && (verdict ??= this.#mayInherit());
    // An iterator can reuse its objects, and the caller can change them while this method waits.
    for (const [request, inheritable] of Array.from(requests, (each) => [snapshot(each), inheritableIn(each)] as const)) {
      try {
        definitions.push(await this.#define(request, inheritable, mayInherit));
      } catch (error) {
        if (!(error instanceof ChronosError)) throw error;
        throw new ChronosError(error.code, `schedule ${this.client.namespace.resolve(request.name)}: ${error.message}`, error.reason, error.status);
      }
    }
    return deploy(this.connection, definitions, deployment, checkDeletion);
  }

  #withoutOwner(): Deployment {
    const { app, previous } = this.client.namespace;
    return { kind: 'OWNER_KIND_NONE', app: app || previous };
  }

  /** Returns true if jobs inherit the options that workers declare. */
  async #mayInherit(): Promise<boolean> {
    if (this.#level < DECLARATIONS_LEVEL) this.#level = (await this.connection.json<{ featureLevel: number }>('GET', '/v1/cluster')).featureLevel;
    return this.#level >= DECLARATIONS_LEVEL;
  }

  /** Returns the schedule with this name in the cluster. */
  async #read(name: string): Promise<api.Schedule> {
    return (await this.connection.json<api.ScheduleResponse>('POST', '/v1/GetSchedule', { name })).schedule;
  }

  async get(name: string): Promise<api.Schedule | undefined> {
    try {
      return await this.#read(this.client.namespace.resolve(name));
    } catch (error) {
      if (hasCode(error, 'NOT_FOUND')) return undefined;
      throw error;
    }
  }

  async *list(filter: ScheduleFilter): AsyncGenerator<api.Schedule, void, undefined> {
    checkOptions('a list of schedules', filter, ['prefix', 'labels', 'onlyPaused', 'onlyUnhealthy']);
    const { namespace } = this.client;
    const { prefix = '', labels, onlyPaused, onlyUnhealthy } = filter;
    // JSON would omit such a label, and the filter would then match more schedules.
    const unset = Object.entries<unknown>(labels ?? {}).find(([, value]) => value === undefined);
    if (unset) throw new ChronosError('INVALID_ARGUMENT', `labels["${unset[0]}"]: must be a string, but it is undefined`);
    yield* this.listAll({ namePrefix: namespace.listPrefix(prefix), labels, onlyPaused, onlyUnwell: onlyUnhealthy });
  }

  /** Yields the schedules of all namespaces that match the filters of the API. */
  async *listAll(filters: object): AsyncGenerator<api.Schedule, void, undefined> {
    const request = { ...filters, pageSize: 500, pageToken: '' };
    do {
      const page = await this.connection.json<{ schedules: api.Schedule[]; nextPageToken: string }>('POST', '/v1/ListSchedules', request);
      yield* page.schedules;
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
  }

  /** Returns the start times. A preview has the ticks, regardless of a pause and of `maxRuns`. */
  async nextRuns(given: string, count: number): Promise<Date[]> {
    if (!(count >= 1)) throw new ChronosError('INVALID_ARGUMENT', `count must be at least 1, but it is ${count}`);
    const name = this.client.namespace.resolve(given);
    const schedule = await this.#read(name);
    if (schedule.spec.maxRuns) count = Math.min(count, schedule.remainingRuns);
    if (!count || !schedule.nextRunMs) return [];
    const request = { name, count, fromMs: Math.max(schedule.nextTickMs, schedule.pausedUntilMs) };
    const { instants } = await this.connection.json<{ instants: { startMs: number; fires: boolean }[] }>('POST', '/v1/PreviewSchedule', request);
    return instants.filter(({ fires }) => fires).map(({ startMs }) => new Date(startMs));
  }

  /** Calls a method that changes the state of one schedule. */
  async change(method: string, given: string, fields: object = {}): Promise<void> {
    const name = this.client.namespace.resolve(given);
    // Without a name, some of these methods apply to all schedules.
    if (!name) throw new ChronosError('INVALID_ARGUMENT', 'the name of a schedule must not be empty');
    if (script.isRepeated) return;
    const { warnings = [] } = await this.connection.json<{ warnings?: string[] }>('POST', `/v1/${method}`, { name, ...fields });
    for (const warning of warnings) process.emitWarning(`schedule ${name}: ${warning}`);
  }

  async pause(name: string, options: PauseOptions): Promise<void> {
    checkOptions('a pause', options, ['untilMs', 'reason']);
    // The API reads 0 as a pause without an end, and rejects any other time in the past.
    const untilMs = options.untilMs === undefined ? 0 : Math.max(Number(options.untilMs), 1);
    return this.change('PauseSchedule', name, wireForm({ untilMs, reason: options.reason }));
  }

  /**
   * Returns the definition of a schedule. Throws if the input of one of its tasks would not arrive. No deployment updates the
   * schedules of a client, so they omit the retries and limits that their runs can inherit from workers.
   */
  async #define({ name, cron, job, ...options }: ScheduleRequest, inheritable: Inheritable, mayInherit: () => Promise<boolean>): Promise<Definition> {
    const { namespace } = this.client;
    const steps = isSteps(job) ? job.map((step) => stepOf(step, namespace.queue)).map((step) => ({ ...step, job: snapshot(step.job) })) : undefined;
    const only = isSteps(job) ? undefined : snapshot(specOf(job));
    namespace.checkTarget(name, { steps, job: only });
    checkDayFields(namespace.resolve(name), cron, options);
    const after = Array.isArray(options.after) ? { after: options.after.map(namespace.resolve.bind(namespace)) } : undefined;
    const spec = wireForm({ ...snapshot(options), ...after, name: namespace.resolve(name), cron: [cron].flat(), steps, job: only });
    if (namespace.app && Object.keys(spec.labels ?? {}).length < LABELS_MAX) spec.labels = { ...spec.labels, [NAMESPACE_LABEL]: namespace.app };
    const jobs = spec.job ? [spec.job] : (spec.steps ?? []).map((step) => step.job);
    for (const { task } of jobs) {
      const [input, schema] = [task?.input, this.client.schemas.inputOf(task?.name)];
      // A step with `forEach` has no input of its own.
      if (input === undefined || input === null) continue;
      if (schema) await sendable(schema, input, { ...this.encoder.sending(task?.name), omitsDefaults: true });
      else this.encoder.checkInput(input, encode(input, 'the input'), false);
    }
    if (inheritable.flat().length > 0 && (await mayInherit())) {
      for (const [i, each] of jobs.entries()) for (const option of inheritable[i] ?? []) Reflect.deleteProperty(each, option);
    }
    return { name: spec.name, spec: encode(spec, 'the definition'), former: namespace.former(name) };
  }

  /** Deletes a schedule if it exists. One that still has its former name would keep running, so that is an error. */
  async delete(name: string): Promise<void> {
    if (script.isRepeated) return;
    await this.#rejectFormer(name);
    try {
      await this.connection.json('POST', '/v1/DeleteSchedule', { name: this.client.namespace.resolve(name) });
    } catch (error) {
      if (!hasCode(error, 'NOT_FOUND')) throw error;
    }
  }

  /** Throws if the app stored a schedule under another name, before its option `namespaced` changed. */
  async #rejectFormer(given: string): Promise<void> {
    const { namespace } = this.client;
    const [former, name] = [namespace.former(given), namespace.resolve(given)];
    try {
      if (!former || !namespace.owns(await this.#read(former))) return;
    } catch (error) {
      if (hasCode(error, 'NOT_FOUND', 'PERMISSION_DENIED', 'INVALID_ARGUMENT')) return; // The name can be too long.
      throw error;
    }
    const problem = `schedule ${name}: is stored as ${former}, from before the app's option namespaced changed`;
    const remedy = `change the option back, or run "chronos schedule rename ${former} ${name}", or delete ${former}`;
    const exception = `if it belongs to another program, write "${namespace.app}:" before the name in this app`;
    throw new ChronosError('FAILED_PRECONDITION', `${problem}; ${remedy}; ${exception}`);
  }

  /** Starts a run, and returns its id. */
  async trigger(name: string, params: Params, options: TriggerOptions): Promise<string> {
    checkOptions('a trigger', options, ['ignoreOverlap', 'idempotencyKey', 'runDependents', 'skipDependents']);
    name = this.client.namespace.resolve(name);
    const given = prefixed(this.client.schemas.prefix, options.idempotencyKey);
    const idempotencyKey = given?.length ? given : this.newKey();
    const paramOf = (value: unknown): unknown => (['number', 'bigint', 'boolean'].includes(typeof value) ? String(value) : value);
    const env = Object.fromEntries(Object.entries(params).map(([key, value]) => [key, paramOf(value)]));
    const request = { ...options, name, env, idempotencyKey };
    const { outcome } = await this.connection.json<api.TriggerScheduleResponse>('POST', '/v1/TriggerSchedule', request);
    if (outcome.waiting) {
      const message = `the run of ${name} is buffered and starts after the open run ${outcome.jobId}; it has no id yet`;
      throw new ChronosError('FAILED_PRECONDITION', message, 'buffered');
    }
    // A node of the previous release does not fail the call.
    if (!outcome.fired) {
      const remedy = 'to start it while another run is open, set ignoreOverlap';
      const message = `the run of ${name} was skipped (${outcome.reason}); ${remedy}`;
      throw new ChronosError('FAILED_PRECONDITION', message, 'skipped');
    }
    return outcome.runId || outcome.jobId;
  }
}
