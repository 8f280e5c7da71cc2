// The code that an app contributes to an attempt: handlers, schemas, middleware and hooks.
import type { Context, Handler } from './context';
import { ChronosError, Final } from './errors';
import { reencode } from './json';
import { around, type Hook, type Middleware } from './middleware';
import { encodeResult } from './outcome';
import { convert, type Schema, type TaskSchemas } from './validation';

/** Calls a handler, and returns its result. A worker uses it to end the wait for a handler early. */
type Invoke = (handler: () => unknown) => unknown;

async function convertOrFail(schema: Schema, json: string, what: string): Promise<unknown> {
  try {
    return await convert(schema, json, what);
  } catch (error) {
    throw error instanceof ChronosError && error.code === 'INVALID_ARGUMENT' ? new Final(error.message) : error;
  }
}

export class Registry {
  readonly handlers = new Map<string, Handler<never, unknown>>();
  readonly middleware: Middleware<Context>[] = [];
  readonly startHooks: Hook[] = [];
  readonly exitHooks: Hook[] = [];
  /** These functions send buffered telemetry. They run last, and also in the process of an isolated worker. */
  readonly flushes: Hook[] = [];
  readonly crashHooks: ((error: Error, context: Context) => unknown)[] = [];

  constructor(readonly schemas: ReadonlyMap<string, TaskSchemas>) {}

  /** Returns the task's handler if neither middleware nor schemas apply to it. */
  plainHandler(task: string): Handler<never, unknown> | undefined {
    return this.middleware.length === 0 && !this.schemas.has(task) ? this.handlers.get(task) : undefined;
  }

  /** Runs the context's task inside the middleware, and returns the JSON text of its result. */
  execute(context: Context, invoke: Invoke): Promise<string> {
    let json = '';
    return around(this.middleware, context, async () => {
      const ended = await this.call(context, invoke);
      json = ended.json;
      return ended.result;
    }).then(() => json);
  }

  private async call(context: Context, invoke: Invoke): Promise<{ result: unknown; json: string }> {
    const { task, input } = context;
    const handler = this.handlers.get(task);
    if (!handler) throw new Error(`the app has no handler for the task "${task}"`);
    const { input: inputSchema, result: resultSchema } = this.schemas.get(task) ?? {};
    const result: unknown = await invoke(() => {
      if (!inputSchema) return handler(input as never, context);
      const converted = convertOrFail(inputSchema, reencode(input), 'the input');
      return converted.then((value) => handler(value as never, context));
    });
    const json = encodeResult(result, task);
    if (resultSchema) await convertOrFail(resultSchema, json, 'the result');
    return { result, json };
  }
}
