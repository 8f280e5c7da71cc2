// The option trackLeftovers, with which a worker finds the attempt that has started each subprocess and thread. It is
// the default only in edition 1, and only ../tracking.ts refers to this folder.
//
// These modules are frozen (ADR-0107): they get no new case, unless a worker loses work without a message.
export { TrackedAttempt } from './attempt';
export { intercept } from './intercept';
export { TrackingRunner } from './local';
export { endLeftovers, TrackingPool } from './pool';
