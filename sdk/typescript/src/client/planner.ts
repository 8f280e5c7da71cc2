// The history of a planner, which is a job whose batch has a key that is derived from it.
import type { Context } from '../common/context';
import { Final, hasCode } from '../common/errors';
import type * as api from '../common/schema';
import type { JobCalls } from './job';

function subject(batchId: string): string {
  return `the task submitted batch ${batchId} with `;
}

/** @internal */
export class Planner {
  constructor(
    private readonly client: Pick<JobCalls, 'info'>,
    private readonly context: Context,
  ) {}

  /** Returns the id from which the key is derived. After a returned child, a handler runs only if it starts over. */
  async firstJob(): Promise<string> {
    const jobs = await this.chain();
    return jobs.find((_, i) => jobs[i + 1]?.childId)?.id ?? this.context.originId;
  }

  conflict(batchId: string, difference: string): Final {
    const { jobId, runId, step } = this.context;
    const command = step ? `workflow rerun ${runId} --from ${step}` : `job retry ${jobId} --from-start`;
    return new Final(
      `${subject(batchId)}${difference} in an earlier attempt; \`chronos ${command}\` submits a new batch, which can repeat work; ` +
        'to prevent this error, read the items in a stage, make generated values repeatable, or give each batch its own name',
    );
  }

  /** Returns true if the planner was retried after it had failed with `conflict` for this batch. */
  async hasReported(batchId: string): Promise<boolean> {
    return (await this.chain()).some(({ failureMessage }) => failureMessage.includes(subject(batchId)));
  }

  /** Returns the running job and those that it retries, newest first. It is empty unless the job is a retry. */
  private async chain(): Promise<api.Job[]> {
    const { jobId, originId } = this.context;
    const jobs: api.Job[] = [];
    for (let id = jobId === originId ? '' : jobId, job; id && (job = await this.read(id)); id = job.retryOf) jobs.push(job);
    return jobs;
  }

  /** Returns a job, or undefined if it was removed or the token cannot read it. */
  private read(id: string): Promise<api.Job | undefined> {
    return this.client.info(id).catch((error: unknown) => {
      if (hasCode(error, 'NOT_FOUND', 'PERMISSION_DENIED')) return undefined;
      throw error;
    });
  }
}
