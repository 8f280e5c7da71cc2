// Warns of definitions and jobs that are valid, but may not do what a program from another task queue expects.
import type { Assignment } from './assignment';
import type { Namespace } from './namespace';
import { type JobOptions, retriesOf } from './request';
import { DEFAULTS } from './schema';
import { warnOnce } from './warnings';

/** Receives each assignment of one task. */
export type PolicyCheck = (assignment: Assignment) => void;

function restrictsBothDays(expression: unknown): boolean {
  const fields = typeof expression === 'string' ? expression.trim().split(/\s+/) : [];
  const days = fields.length === 5 ? [fields[2], fields[4]] : [fields[3], fields[5]];
  return !fields[0]?.startsWith('@') && days.every((day) => day && !/^[*?]/.test(day));
}

/** Warns of each expression whose two day fields are combined by a rule that the options do not choose. */
export function warnOfDayFields(name: string, cron: string | readonly string[], options?: { dayMatch?: unknown }): void {
  if (options?.dayMatch !== undefined) return;
  const remedy = "to require both, declare it with app.schedule() and dayMatch: 'and'; to keep the rule, use 'or', or one expression for each of the two fields";
  for (const expression of [cron].flat().filter(restrictsBothDays)) {
    warnOnce(`schedule ${name}: "${expression}" runs if either the day of the month or the weekday matches; ${remedy}`);
  }
}

/** Warns of a task with `retryOn` and without `retry`. If the option is not its own, only the first task is named. */
export function warnOfIdleRetryOn(task: string, isOwn: boolean): void {
  const remedy = 'add an option such as retry: 3, or retry: 0 if its submits set the policy';
  warnOnce(`task ${task} has retryOn but no retry policy, so it is not retried; ${remedy}`, `retryOn ${isOwn ? task : ''}`);
}

/** Warns if a list of jobs names one of the app's tasks without its namespace. */
export function warnOfPlainFilter(namespace: Namespace, task: string | undefined): void {
  if (!task || !namespace.hasTask(task)) return;
  const remedy = `pass '${namespace.app}:${task}', or use a separate Client for jobs outside the namespace`;
  warnOnce(`jobs({ task: '${task}' }) omits the jobs of this app; ${remedy}`);
}

/** Returns a function that warns once if a job lacks the retries or the time limit that its task declares. */
export function policyCheck(declared: JobOptions): PolicyCheck {
  const usualMs: number = DEFAULTS.JobSpec.runTimeoutMs;
  let checksRetries = retriesOf(declared) > 0;
  let checksTimeout = ![undefined, 0, usualMs].includes(declared.runTimeoutMs);
  const warn = ({ attempt, task }: Assignment, option: string): void => {
    const problem = `job ${attempt.job_id} lacks the option ${option} of task ${task}`;
    warnOnce(`${problem}; if it was submitted by name, pass the option there, and if the difference is intended, give the task checkPolicy: false`);
  };
  return (assignment) => {
    if (checksRetries && (assignment.retry_delay_ms ?? 0) < 0 && !assignment.failures) {
      checksRetries = false;
      warn(assignment, 'retry');
    }
    if (checksTimeout && assignment.run_timeout_ms === usualMs) {
      checksTimeout = false;
      warn(assignment, 'runTimeoutMs');
    }
  };
}
