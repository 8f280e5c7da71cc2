// Tests that a faulty handler harms only its own job. Each case runs faulty.mjs as a separate process.
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { describe } from 'node:test';
import { isGone, until, withApp } from './support.mjs';

const ISOLATED = { isolate: true, concurrency: 1 };
const BRIEF = { runTimeoutMs: 100, killGraceMs: 100 };
const pidAfter = async (word, program) => Number((await until(() => program.output.match(`${word} (\\d+)`)))[1]);

describe('faults', { concurrency: 4 }, () => {
  withApp('a worker that one handler blocks reports the timeout, explains it and exits', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs']);
    const job = await (await remote('backtrack').submit(null, BRIEF)).wait();
    assert.deepEqual([job.failureReason, await worker.exit], ['FAILURE_REASON_TIMEOUT', 'SIGKILL']);
    assert.match(job.outputText, /backtracking/);
    assert.match(worker.output, new RegExp(`blocked by task backtrack \\(job ${job.id}\\).* isolate`));
  });

  withApp('a job does not time out because another one blocks the event loop', async ({ app, remote, launch }) => {
    const [innocent, culprit] = await app.client.submitMany([
      remote('wait').request(null, { runTimeoutMs: 1000, killGraceMs: 1000 }), remote('backtrack').request()]);
    assert.equal(await launch(['faulty.mjs']).exit, 'SIGKILL');
    await culprit.cancel();
    launch(['faulty.mjs']);
    assert.equal(await innocent.result(), 2);
  });

  withApp('an embedded worker that is blocked warns, and does not end its process', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], {}, { EMBEDDED: '1' });
    await remote('backtrack').submit(null, BRIEF);
    await until(() => worker.output.includes('takes no jobs until it returns'));
    worker.child.kill('SIGINT');
    assert.equal(await worker.exit, 'SIGINT');
  });

  for (const options of [{}, ISOLATED]) {
    withApp(`an uncaught error fails only its attempt, with ${JSON.stringify(options)}`, async ({ remote, launch }) => {
      const worker = launch(['faulty.mjs'], options);
      await assert.rejects(remote('reject').call(), /failed: Error: forgotten/);
      await assert.rejects(remote('throw').call(), /failed: SyntaxError/);
      const job = await (await remote('late').submit()).wait();
      await until(() => worker.output.includes(`(job ${job.id}) had ended: Error: too late`));
      assert.ok(await remote('pid').call());
    });
  }

  for (const OWN_ERROR of ['throw', 'reject']) {
    withApp(`the application's own ${OWN_ERROR} still ends the process`, async ({ remote, launch }) => {
      const worker = launch(['faulty.mjs'], {}, { OWN_ERROR });
      await assert.rejects(remote('throw').call());
      worker.child.kill('SIGUSR2');
      assert.equal(await worker.exit, 1);
      await until(() => worker.output.includes('Error: own error'));
    });
  }

  withApp('an isolated worker replaces a process that blocks, exits or runs out of memory', async ({ remote, launch }) => {
    const worker = launch(['--max-old-space-size=48', 'faulty.mjs'], ISOLATED);
    const first = await remote('pid').call();
    const job = await (await remote('backtrack').submit(null, { ...BRIEF, runTimeoutMs: 1000 })).wait();
    assert.deepEqual([job.failureReason, job.outputText], ['FAILURE_REASON_TIMEOUT', `backtracking ${first}\n`]);
    await until(() => isGone(first) && worker.output.includes(`crash of ${job.id}: the task exceeded`));
    await assert.rejects(remote('loop').call(null, { ...BRIEF, killGraceMs: 60_000 }), /time limit$/);
    await assert.rejects(remote('exit').call(), /process exited with code 3/);
    await assert.rejects(remote('exhaust').call(), /process was killed by SIG/);
    assert.ok(await remote('pid').call());
  });

  withApp('a process is replaced if it is too large or leaves a subprocess', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], { ...ISOLATED, maxMemoryMiB: 200 });
    const [small, large, next] = [await remote('hoard').call(1), await remote('hoard').call(200), await remote('pid').call()];
    assert.deepEqual([small === large, large === next, await pidAfter('exiting', worker)], [true, false, large]);
    const daemon = await remote('daemon').call();
    await until(() => isGone(daemon) && isGone(next));
  });

  withApp('a blocked handler process does not outlive its worker', async ({ remote, launch }) => {
    const worker = launch(['faulty.mjs'], { isolate: 'faulty.mjs', concurrency: 1 }, { EMBEDDED: '1' });
    await remote('backtrack').submit();
    const pid = await pidAfter('backtracking', worker);
    worker.child.kill('SIGKILL');
    await until(() => isGone(pid));
  });

  withApp('a start hook that fails ends a new worker, and is retried later on', async ({ queue, remote, launch }) => {
    const worker = launch(['faulty.mjs'], { ...ISOLATED, maxJobs: 1 }, { BREAK_START: queue });
    await pidAfter('started', worker);
    writeFileSync(queue, '');
    const failing = [{}, ISOLATED].map((options) => launch(['faulty.mjs'], options, { BREAK_START: queue }));
    assert.deepEqual(await Promise.all(failing.map(({ exit }) => exit)), [1, 1]);
    await until(() => failing.every(({ output }) => output.includes('the database is down')));
    await remote('pid').call();
    const waiting = await remote('pid').submit();
    await until(() => worker.output.includes('failed to start: it exited with code 1; retrying'));
    rmSync(queue);
    assert.ok(await waiting.result());
  });

  withApp('node --watch reloads an isolated worker', async ({ queue, remote, launch }) => {
    const script = `${queue}.mjs`;
    const write = (version) => writeFileSync(script, `import { App } from 'chronos-tasks';
      const app = new App();
      app.task('version${version}', () => ${version});
      await app.run(JSON.parse(process.env.WORKER));`);
    write(1);
    const watcher = launch(['--watch', script], ISOLATED);
    try {
      assert.equal(await remote('version1').call(), 1);
      write(2);
      assert.equal(await remote('version2').call(), 2);
    } finally {
      watcher.child.kill();
      await watcher.exit;
    }
  });
});
