// The TypeScript worker of test_children_generated.py, and the counterpart of parent_tasks.py.
import { appendFileSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

// The handler processes get no arguments.
const config = JSON.parse((process.env.CONFIG ??= process.argv[2]));
const { App, RetryAfter, Snooze } = await import(`${config.sdk}/dist/index.mjs`);
const OPTIONS = { once: { maxAttempts: 1 }, later: { delayMs: 3_600_000 } };
const app = new App('family');
// Each deployment changes an option that the task declares.
const leaf = app.remoteTask('family:leaf', { queue: 'leaves', runTimeoutMs: 600_000 + config.generation });

class Handler {
  started = [];

  constructor(job, { directory, disturbed }) {
    Object.assign(this, { job, directory, disturbed });
  }

  record(...words) {
    appendFileSync(`${this.directory}/ledger`, `${words.join(' ')}\n`);
  }

  request(item, result = null, how = 'plain') {
    const { attempt } = this.job;
    const options = how === 'timed' ? { delayMs: attempt, totalTimeoutMs: 3_600_000 - attempt } : OPTIONS[how];
    return leaf.request({ directory: this.directory, item, result }, options);
  }

  async submit(item, how, place, result = null) {
    const request = this.request(item, result, how);
    const jobs = how === 'many' ? await app.client.submitMany([request, request, request]) : [await app.client.submit(request)];
    jobs.forEach(({ id }, i) => this.record('submitted', id, item, `${place}/${i}`));
    if (how === 'call') await jobs[0].result();
    if (how !== 'later') this.started.push(...jobs);
    return jobs[0];
  }

  async batch(name, hasCallback, how = 'plain') {
    const callback = hasCallback ? this.request('a-callback', 'summary', how) : undefined;
    const added = how === 'growing' ? readFileSync(`${this.directory}/ledger`, 'ascii').split(` a-batch ${name}\n`).length - 1 : 0;
    if (added) this.record('grown');
    const members = Array.from({ length: 2 + added }, (_, i) => this.request('a-batch', i, how));
    if (how === 'shuffled' && this.job.attempt % 2) members.reverse();
    const batch = await app.client.submitBatch(members, callback, { name });
    this.record('submitted', batch.id, 'a-batch', name);
    if (hasCallback) this.record('submitted', batch.callback.id, 'a-callback', name);
    return batch;
  }

  /** Waits for a deployment, once between any two of the handler's own failures and snoozes. */
  async deploy({ at, how }) {
    const marker = `deployed-${at}-${readdirSync(this.directory).filter((name) => name.startsWith('ended-')).length}`;
    if (!this.disturbed || existsSync(`${this.directory}/${marker}`)) return;
    const pause = () => sleep(20, null, { signal: this.job.signal });
    this.record('waiting', config.generation, how, marker);
    while (!this.job.draining) await pause();
    if (how === 'yield') throw new Snooze(0);
    if (how === 'stop') await this.job.stage(`${marker}-${this.job.attempt}`, pause);
    for (;;) await pause();
  }

  async end(step) {
    const marker = `${this.directory}/ended-${step.at}`;
    if (existsSync(marker)) return;
    for (const job of this.started) await job.wait();
    writeFileSync(marker, '');
    this.record(step.do);
    throw step.do === 'fail' ? new RetryAfter(0) : new Snooze(0);
  }

  async block(step, place, isChosen) {
    const runRound = (i) => {
      // Only the second round has deployments, failures and snoozes.
      const body = () => this.perform(step.body, `${place}.${i}`, isChosen && i === Math.min(1, step.count - 1));
      return step.do.startsWith('stage') ? this.job.stage(`${place}.${i}`, body) : body();
    };
    const rounds = [...Array(step.count).keys()];
    if (step.do === 'cursor') {
      for (const i of rounds.slice(this.job.saved?.[place] ?? 0)) {
        await runRound(i);
        await this.job.save({ ...this.job.saved, [place]: i + 1 });
      }
    } else if (step.do === 'outside') {
      for (const i of rounds) {
        const marker = `${this.directory}/done${place.replaceAll('/', '-')}.${i}`;
        if (existsSync(marker)) continue;
        await runRound(i);
        writeFileSync(marker, '');
      }
    } else if (step.do === 'stage' || step.do === 'loop') {
      for (const i of rounds) await runRound(i);
    } else {
      await Promise.all(rounds.map(runRound));
    }
  }

  async perform(steps, outer, isChosen) {
    for (const step of steps) {
      const place = `${outer}/${step.at}`;
      if (step.body) await this.block(step, place, isChosen);
      else if (step.do === 'submit') await this.submit(`${step.item === 'own' ? place : step.item}-${step.how}`, step.how, place);
      else if (step.do === 'batch') await this.batch(place, true, step.how);
      else if (step.do === 'save') await this.job.save(place);
      else if (isChosen) await (step.do === 'deploy' ? this.deploy(step) : this.end(step));
    }
  }

  async run({ steps, returns }) {
    this.record('started');
    await this.perform(steps, '', true);
    let value = 'done';
    if (returns === 'batch' || returns === 'callback') value = await this.batch('last', returns === 'callback');
    else if (returns) value = await this.submit('last', 'plain', 'last', returns === 'job' ? 'returned' : returns);
    this.record('returning');
    return value;
  }
}

app.task('parent', { resumable: true, retry: 10, maxAttempts: 100, killGraceMs: 2000 }, (input, job) => new Handler(job, input).run(input));

const options = { concurrency: config.slots, queues: [config.queue], drainTimeoutMs: 200 };
if (config.kind === 'other') {
  const worker = app.start(options);
  process.once('SIGTERM', () => worker.stop());
} else {
  await app.run({ ...options, isolate: config.kind === 'processes' });
}
