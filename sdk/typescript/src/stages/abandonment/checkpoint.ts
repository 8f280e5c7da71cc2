// The checkpoint of a task that is not resumable. If the worker requeues the job, the handler's calls never end.
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { StageOptions } from '../../common/context';
import { AttemptCheckpoint } from '../checkpoint';

let hasSuspended = false;

/** Returns true if this process has abandoned a handler. */
export function hasSuspendedHandler(): boolean {
  return hasSuspended;
}

function never(): Promise<never> {
  return new Promise(() => undefined);
}

export class AbandoningCheckpoint extends AttemptCheckpoint {
  /** It is called before a stage can start, with the stage's option `throwOnReturn`. */
  onStage: ((throws: boolean) => void) | undefined;
  /** If true, the handler is abandoned, and no call outside its stages may end. It could undo stages that the next attempt skips. */
  private isParked = false;
  /** This is the option `throwOnReturn` of the handler's latest call of a stage, apart from nested calls. */
  private acceptsStop = false;

  override save(value: unknown): Promise<void> {
    return this.isParked && !this.isNested ? never() : super.save(value);
  }

  /**
   * Abandons the handler of a job that is requeued, and returns a promise for the end of its running stages. Returns undefined if
   * the handler must see the request to stop instead, because it has no stage to undo or has asked for that.
   */
  hideStop(): Promise<void> | undefined {
    if (this.latest.stages === '' || this.acceptsStop) return undefined;
    this.park();
    return this.running.size > 0 ? this.idle() : nextIteration();
  }

  protected async callStage(name: string, options: StageOptions<unknown>, body: unknown): Promise<unknown> {
    try {
      const result = await this.runStage(name, options, body);
      if (this.mayEnd(options)) return result;
    } catch (error) {
      if (this.mayEnd(options)) throw error;
    }
    return never();
  }

  protected override onCall(options: StageOptions<unknown>): void {
    if (!this.isNested) this.acceptsStop = options.throwOnReturn === true;
  }

  protected beforeStage(name: string, { throwOnReturn = false }: StageOptions<unknown>): undefined {
    if (this.isReturned) this.returnJob(throwOnReturn);
    this.onStage?.(this.acceptsStop);
    this.throwIfClosed(name);
    // While another stage runs, this one starts too. If it waited, a timeout of the handler could expire on it.
    if (this.running.size === 0 && this.mayReturn && this.owner.wantsReturn(throwOnReturn)) this.returnJob(throwOnReturn);
    return undefined;
  }

  protected afterStage(name: string, { throwOnReturn = false }: StageOptions<unknown>): void {
    if (this.owner.interruptsAfter(name) && this.running.size === 0 && this.mayReturn) this.returnJob(throwOnReturn);
  }

  /** Keeps the pending and later calls outside the stages from ending. */
  protected override park(): void {
    hasSuspended = this.isParked = true;
    for (const save of this.pending) if (!save.isInStage) save.resolve = save.reject = () => undefined;
  }

  /** This is false after a failure, for which the handler may be undoing stages that another attempt would skip. */
  private get mayReturn(): boolean {
    return this.failed.size === 0;
  }

  /** Returns true if a call of `stage` may end now. A nested call must, so that the cleanup of the enclosing stage runs. */
  private mayEnd(options: StageOptions<unknown>): boolean {
    return !this.isParked || this.isNested || options.throwOnReturn === true;
  }
}
