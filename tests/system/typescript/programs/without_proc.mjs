// Runs both kinds of worker where /proc is empty, as a stand-in for other systems.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:net';
import { App, isHandlerProcess } from 'chronos-tasks';

assert.ok(!existsSync('/proc/self'));
const queue = randomUUID();
const app = new App('shop', { defaults: { queue } });
const hoard = [];
const pid = app.task('pid', (mebibytes) => (hoard.push(Buffer.alloc(mebibytes << 20)), process.pid));
const hang = app.task('hang', { runTimeoutMs: 100, killGraceMs: 100 }, () => new Promise(() => {}));
// The program holds a connection to the test, which shows when it has ended.
const crash = app.task('crash', async (port) => {
  const program = `require('net').connect(${port}, '127.0.0.1', () => console.log('connected'))`;
  await once(spawn(process.execPath, ['-e', program]).stdout, 'data');
  process.exit(3);
});
if (isHandlerProcess) await app.run();

for (const options of [{}, { isolate: process.argv[1], concurrency: 1, maxMemoryMiB: 200 }]) {
  const worker = app.start({ queues: [queue], log: () => {}, ...options });
  assert.equal(await pid.call(0), await pid.call(0));
  assert.equal((await (await hang.submit()).wait()).failureReason, 'FAILURE_REASON_TIMEOUT');
  if (options.isolate) {
    assert.notEqual(await pid.call(300), await pid.call(0));
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const ended = once(server, 'connection').then(([socket]) => once(socket.resume(), 'close'));
    await assert.rejects(crash.call(server.address().port), /exited with code 3/);
    await ended;
    server.close();
  }
  await worker.stop();
}
console.log('pass');
