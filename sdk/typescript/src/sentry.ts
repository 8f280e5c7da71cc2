// Reports the failures of tasks to Sentry. The application passes the library, so the SDK does not depend on it.
import type { App } from './app';
import type { Context } from './context';
import { failureOf } from './outcome';
import { isHandlerProcess } from './serve';

interface Scope {
  setTags(tags: Record<string, string | number>): unknown;
}

/** The functions of `@sentry/node`, version 8 or later, that the integration uses. */
export interface SentryModule {
  withIsolationScope<T>(callback: (scope: Scope) => T): T;
  captureException(error: unknown): unknown;
  flush(timeoutMs: number): PromiseLike<boolean>;
}

const FLUSH_MS = 2000;

function tagsOf({ task, queue, jobId, attempt }: Context): Record<string, string | number> {
  return { 'chronos.task': task, 'chronos.queue': queue, 'chronos.job_id': jobId, 'chronos.attempt': attempt };
}

/** Gives each attempt a scope with the job's tags, and sends an event for each failure, timeout and crash. */
export function useSentry(app: App, sentry: SentryModule): void {
  const report = async (error: unknown, context: Context): Promise<void> => {
    const failure = failureOf(error, context);
    if (!failure) return;
    sentry.captureException(failure.error);
    // The next job may get this process killed.
    if (isHandlerProcess) await sentry.flush(FLUSH_MS);
  };
  const inScope = (context: Context, body: () => Promise<unknown>): Promise<unknown> =>
    sentry.withIsolationScope((scope) => {
      scope.setTags(tagsOf(context));
      return body();
    });
  app.aroundTask((context, next) => inScope(context, () => next().catch((error: unknown) => report(error, context))));
  app.onProcessCrash((error, context) => inScope(context, () => report(error, context)));
  app.registry.flushes.push(() => sentry.flush(FLUSH_MS));
}
