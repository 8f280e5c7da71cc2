/* Turns the responses to writes into messages. A caller supplies the words for its action, and the response decides which of them
 * are true. */
import { messageOf, UnknownOutcome, withoutApiTerms } from '../api/api';
import type { DependentRetry, RetryJobsResponse, SubmitJobResponse } from '../api/types';
import { link } from './route';
import { type Note, tell } from './ui';
import { countText, namesText } from './words';

/* The fields by which a response qualifies its success. */
export interface WriteResponse {
  index?: number;
  warnings?: string[];
  changed?: boolean;
  existing?: boolean;
  dependents?: DependentRetry[];
}

const isUnchanged = ({ changed, existing }: WriteResponse): boolean => changed === false || existing === true;

const retriedWith = ({ dependents = [] }: WriteResponse): string[] =>
  dependents.filter(({ result }) => result.code === 0 && !result.existing).map(({ retry_of }) => retry_of);

/* Describes the further jobs that an action has affected, after a space. */
export const alsoText = (done: string, ids: string[]): string =>
  ids.length > 0 ? ` Also ${done}: ${countText(ids.length, 'job')} (${namesText(ids)}).` : '';

/* Reports one write. The message is @done, or else `unchanged` if the node had nothing to do. */
export function report(response: WriteResponse, done: string, more: Partial<Note> & { unchanged?: string } = {}): void {
  const { unchanged = 'Nothing has changed.', undo, ...note } = more;
  const warnings = [...(response.warnings ?? []), ...(more.warnings ?? [])];
  const isPlain = !isUnchanged(response) && warnings.length === 0;
  tell((isUnchanged(response) ? unchanged : done) + alsoText('retried', retriedWith(response)), {
    ...note,
    warnings,
    ...(isPlain && undo && { undo }),
  });
}

/* Reports a submitted job, and returns its page. */
export function reportSubmit(response: SubmitJobResponse): string {
  const { job_id, job_ids } = response;
  report(response, job_ids.length > 1 ? `Created jobs ${namesText(job_ids)}.` : `Created job ${job_id}.`, {
    unchanged: `No job was created, because job ${job_id} already exists.`,
  });
  return link('jobs', job_id);
}

/* Describes why a result of RetryJobs is not a new job. */
const notRetriedText = ({ job_id, unique_key_held }: RetryJobsResponse['results'][0]): string =>
  unique_key_held ? `job ${job_id} holds its unique key` : `it was already retried as ${job_id}`;

/* Reports the retry of the job @id, and returns the page of the job that does its work. @done describes a new job. */
export function reportRetry(id: string, response: RetryJobsResponse, done: (retry: string) => string): string {
  const [result] = response.results;
  if (result?.code !== 0) throw new Error(withoutApiTerms(result?.message ?? 'The node returned no result for this job.'));
  report({ ...response, existing: result.existing || result.unique_key_held }, done(result.job_id), {
    unchanged: `No job was created for ${id}, because ${notRetriedText(result)}.`,
  });
  return link('jobs', result.job_id);
}

/* Adds up the responses to an action on many objects. */
export class Tally {
  readonly warnings = new Set<string>();
  readonly unknown: string[] = []; // the objects whose outcome is unknown
  private done = 0;
  private readonly skipped: string[] = [];
  private readonly failed: string[] = [];
  private readonly retried: string[] = [];
  private cause = '';

  /* Counts the objects @ids. If @changed lists only some of them, the others were skipped because of @whyNot. */
  add(response: WriteResponse, ids: string[], whyNot = '', changed = isUnchanged(response) ? [] : ids): void {
    const isChanged = new Set(changed);
    for (const id of ids)
      if (isChanged.has(id)) this.done++;
      else this.skipped.push(`${id}: ${whyNot}`);
    for (const warning of response.warnings ?? []) this.warnings.add(warning);
    this.retried.push(...retriedWith(response));
  }

  addRetries(response: RetryJobsResponse, ids: string[]): void {
    this.add(response, []);
    response.results.forEach((result, i) => {
      const own = ids.slice(i, i + 1);
      if (result.code !== 0) this.addError(new Error(withoutApiTerms(result.message)), own);
      else this.add({ existing: result.existing || result.unique_key_held }, own, notRetriedText(result));
    });
  }

  addError(e: unknown, ids: string[]): void {
    if (e instanceof UnknownOutcome) {
      this.unknown.push(...ids);
      this.cause = e.message;
    } else this.failed.push(...ids.map((id) => `${id}: ${messageOf(e)}`));
  }

  /* @more follows the number of objects that are @done. */
  report(noun: string, done: string, more = ''): void {
    const part = ([first, ...rest]: string[], word: string): string =>
      first ? ` ${(rest.length + 1).toLocaleString('en')} ${word}, such as ${first.replace(/\.?$/, '.')}` : '';
    const unknown = this.unknown.length > 0 ? ` ${this.unknown.length.toLocaleString('en')} not confirmed. ${this.cause}` : '';
    const problems = part(this.failed, 'failed') + unknown;
    const others = more + alsoText('retried', this.retried) + part(this.skipped, 'skipped');
    tell(`${countText(this.done, noun)} ${done}.${others}${problems}`, { isError: problems !== '', warnings: [...this.warnings] });
  }
}
