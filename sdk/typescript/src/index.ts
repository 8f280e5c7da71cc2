// Background tasks and a client for the Chronos job scheduler.
export { App, type Task } from './app';
export { BatchError, Client } from './client';
export type {
  ClientOptions,
  Job,
  JobFilter,
  JobOptions,
  JobRequest,
  ScheduleOptions,
  Step,
  SubmitOptions,
  TraceContext,
  TriggerOptions,
  WaitOptions,
} from './client';
export type { Context, Handler } from './context';
export {
  ChronosError,
  Final,
  JobCancelled,
  JobFailed,
  ResultUnusable,
  RetryAfter,
  Snooze,
  Stopped,
  WaitTimeout,
} from './errors';
export type { StopCause } from './errors';
export type { RerunOptions, Run } from './run';
export type { FailureReason, Job as JobInfo, JobState, Run as RunInfo, RunStep, Schedule } from './schema';
export type { UpstreamFailure } from './schema';
export type { ConnectionOptions, TlsOptions } from './settings';
export type { Worker, WorkerOptions } from './worker';
