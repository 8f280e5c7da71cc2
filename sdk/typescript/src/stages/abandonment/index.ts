// The abandonment of handlers, which applies to the tasks with stages that are not resumable. Only ../abandoning.ts loads this folder.
//
// These modules are frozen (ADR-0108): they get no new case, unless a worker loses work without a message.
export { AbandoningCheckpoint, hasSuspendedHandler } from './checkpoint';
export { divideSignal } from './signal';
