// Associates asynchronous code with the attempt that started it.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Attempt } from './attempt';
import type { Context } from './context';
import { sharedByCopies } from './copies';

/** @internal `attempt` is absent in the test helpers, which leave the process's output and errors alone. */
export const current = sharedByCopies(
  'current',
  () => new AsyncLocalStorage<{ context: Context; attempt?: Attempt } | undefined>(),
);

/** Returns the context of the handler that is calling, for example to add the job's id to log records. */
export function currentContext(): Context | undefined {
  return current.getStore()?.context;
}
