// Converts a job to the text of its submit. This checks its input, and adds generated defaults and a trace context.
import { current } from '../common/current';
import { encode, isPlain } from '../common/json';
import { checkInputSize, checkLosses, encodeSpec, type JobRequest, type TraceContext } from '../common/request';
import { inputOf } from '../common/snapshot';
import { checkExact, sendable, type Sending } from '../common/values';
import type { TaskSchemas } from '../handler/task-schemas';

/** @internal */
export class Encoder {
  /** The requests to whose inputs generated defaults were added. */
  readonly completed = new WeakSet<JobRequest>();

  constructor(
    private readonly schemas: TaskSchemas,
    private readonly trace: (() => TraceContext | undefined) | undefined,
  ) {}

  hasSchema(job: JobRequest): boolean {
    return this.schemas.inputOf(job.task?.name) !== undefined;
  }

  #traceFields(traceparent: string | undefined, tracestate: string | undefined): string {
    let trace: TraceContext | undefined = { traceparent, tracestate };
    if (!trace.traceparent) trace = this.trace?.();
    if (!trace?.traceparent) trace = current.getStore()?.context;
    if (!trace?.traceparent) return '';
    return `,${JSON.stringify({ traceparent: trace.traceparent, tracestate: trace.tracestate }).slice(1, -1)}`;
  }

  /** Returns the submit of a task without options whose input is a plain object or array, or else undefined. */
  #encodePlain(job: JobRequest): string | undefined {
    const { task } = job;
    if (typeof task?.name !== 'string' || job.idempotencyKey !== undefined || job.traceparent !== undefined) return undefined;
    for (const name in job) if (name !== 'task') return undefined;
    for (const name in task) if (name !== 'name' && name !== 'input') return undefined;
    const input = inputOf(task);
    if (typeof input !== 'object' || input === null || !isPlain(input) || !isPlain(task) || !isPlain(job)) return undefined;
    const json = encode(input, 'the job');
    this.checkInput(input, json, this.hasSchema(job));
    return `"spec":{"task":{"name":${JSON.stringify(task.name)},"input":${json}}}${this.#traceFields(undefined, undefined)}`;
  }

  encode(job: JobRequest): string {
    return this.#encodePlain(job) ?? this.#encodeAny(job);
  }

  #encodeAny({ idempotencyKey, traceparent, tracestate, ...spec }: JobRequest): string {
    const json = encodeSpec(spec, idempotencyKey);
    const key = idempotencyKey?.length ? `"idempotency_key":${JSON.stringify(idempotencyKey)},` : '';
    this.checkInput(inputOf(spec.task), json, this.hasSchema(spec));
    return `${key}"spec":${json}${this.#traceFields(traceparent, tracestate)}`;
  }

  checkInput(input: unknown, json: string, hasSchema: boolean): void {
    if (this.schemas.isStrict && !hasSchema) checkExact(input, 'the input');
    else checkLosses(input, json, hasSchema);
    checkInputSize(input, json);
  }

  sending(task = ''): Sending {
    return { what: 'the input', task, isStrict: this.schemas.isStrict };
  }

  /** Encodes a job. If its task has a schema, the input must pass it, and gets its generated defaults. */
  prepare(job: JobRequest, earlier?: Sending['earlier']): string | Promise<string> {
    const submit = this.encode(job);
    const schema = this.schemas.inputOf(job.task?.name);
    if (!schema) return submit;
    const given = inputOf(job.task);
    const choice = this.schemas.inputDefaultsOf(job.task?.name);
    const isDelayed = (job.delayMs ?? 0) > 0 || Boolean(job.runAt ?? job.runAtMs);
    const defaults = { earlier, omitsDefaults: choice === 'worker', warnsOfDefaults: isDelayed && !choice };
    return sendable(schema, given, { ...this.sending(job.task?.name), ...defaults }).then((input) => {
      if (input === given) return submit;
      this.completed.add(job);
      return this.encode({ ...job, task: { ...job.task, input } });
    });
  }
}
