// Checks definitions and calls that are valid, but may not do what a program from another task queue expects.
import type { Namespace } from './namespace';

/** Returns the rule that combines the day fields by default, or undefined unless the expression restricts both. */
function dayRule(expression: unknown): 'and' | 'or' | undefined {
  const fields = typeof expression === 'string' ? expression.trim().split(/\s+/) : [];
  const days = fields.length === 5 ? [fields[2], fields[4]] : [fields[3], fields[5]];
  if (fields[0]?.startsWith('@') || days.some((day) => !day || /^[*?](\/1)?$/.test(day))) return undefined;
  return days.some((day) => day && /^[*?]/.test(day)) ? 'and' : 'or';
}

/** Throws if an expression restricts both day fields, unless the options choose the rule that combines them. Libraries differ in that rule. */
export function checkDayFields(name: string, cron: string | readonly string[], options?: { dayMatch?: unknown }): void {
  const chosen = options?.dayMatch;
  for (const expression of [cron].flat()) {
    if (dayRule(expression) === 'and' && chosen !== 'and' && chosen !== 'DAY_MATCH_AND') {
      const problem = `"${expression}" would run only if both the day of the month and the weekday match, because one of them starts with *`;
      const remedy = "to confirm that, declare it with app.schedule() and dayMatch: 'and'; to run if either matches, use one expression for each of the two fields";
      throw new TypeError(`schedule ${name}: ${problem}; ${remedy}`);
    }
    if (dayRule(expression) === 'or' && chosen === undefined) {
      const remedy = "to require both, declare it with app.schedule() and dayMatch: 'and'; to keep the rule, use 'or', or one expression for each of the two fields";
      throw new TypeError(`schedule ${name}: "${expression}" would run if either the day of the month or the weekday matches; ${remedy}`);
    }
  }
}

/** Throws if a list of jobs names one of the app's tasks without its namespace. */
export function checkTaskFilter(namespace: Namespace, task: string | undefined): void {
  if (!task || !namespace.hasTask(task)) return;
  const remedy = `pass '${namespace.app}:${task}', or use a separate Client for jobs outside the namespace`;
  throw new TypeError(`jobs({ task: '${task}' }) would omit the jobs of this app; ${remedy}`);
}
