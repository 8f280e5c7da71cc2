// A worker with Sentry, whose handler fails while its subprocess has the signal and no listener for errors.
import { spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import * as Sentry from '@sentry/node';
import { App } from 'chronos-tasks';

const transport = () => ({ send: async () => ({}), flush: async () => true });
Sentry.init({ dsn: 'http://key@127.0.0.1/1', transport });
const app = new App('shop', { namespaced: false });
app.task('dump', (_, { signal }) => {
  spawn('sleep', ['600'], { signal });
  throw new Error('the upload has failed');
});
app.task('nap', (ms) => sleep(ms, process.pid));
await app.run(JSON.parse(process.env.WORKER));
