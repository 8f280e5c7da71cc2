// Holds the trace context of the running handler, so that the jobs it submits belong to the same trace.
import { AsyncLocalStorage } from 'node:async_hooks';
import { sharedByCopies } from './copies';

export const currentTrace = sharedByCopies(
  'trace',
  () => new AsyncLocalStorage<{ traceparent: string; tracestate: string } | undefined>(),
);
