// Determines whether an abandoned handler awaits the running code. The asynchronous context does not show this, because
// the handler's sockets and timers keep that context when others use them. V8's stack trace does: it ends with the async
// functions that await the running one. If the trace is incomplete, the result is false.

/** The name is a string, so that a minifier keeps it. */
const FRAME = 'chronosAbandonedHandler';

const frames = {
  async [FRAME](promise: Promise<void>): Promise<void> {
    await promise;
  },
};

/** Adds a frame to the stack traces of the code on which `settled` depends. Nothing else may await that promise. */
export function markAbandoned(settled: Promise<void>): void {
  void frames[FRAME](settled);
}

/** Returns true if the caller is an abandoned handler, or code that such a handler calls or awaits. */
export function isInAbandonedHandler(): boolean {
  const limit = Error.stackTraceLimit;
  // Unlike an assignment, Reflect.set does not throw with --frozen-intrinsics.
  Reflect.set(Error, 'stackTraceLimit', Infinity);
  const error = new Error();
  Reflect.set(Error, 'stackTraceLimit', limit);
  return String(error.stack).includes(FRAME);
}
