// The tasks of a small shop. RELEASE stands for the version of its code, and the file `ledger` for its database.
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { App } from 'chronos-tasks';
import { z } from 'zod';

const release = process.env.RELEASE;
export const app = new App({ namespaced: false, name: 'shop', tokenFile: 'app.token' });

const Order = z.object({ id: z.string(), placedAt: z.date() });

export const confirm = app.task('confirm', { queue: 'mail', input: Order }, ({ id, placedAt }, { log }) => {
  log(`confirming ${id}`);
  appendFileSync('ledger', `confirmed ${id}\n`);
  return { release, year: placedAt.getUTCFullYear() };
});

// An export runs until the file with its name exists.
export const exportOrders = app.task('export', { queue: 'heavy', input: z.string() }, async (name, { signal }) => {
  appendFileSync('ledger', `exporting ${name}\n`);
  while (!existsSync(name)) await sleep(20, undefined, { signal });
  return { release };
});

// Some images crash the decoder, and others make it loop.
export const thumbnail = app.task('thumbnail', { queue: 'heavy', runTimeoutMs: 2000, killGraceMs: 100 }, (image) => {
  if (image === 'crash') process.kill(process.pid, 'SIGKILL');
  while (image === 'loop');
  return { release };
});

export const track = app.task('track', { queue: 'mail' }, () => void Promise.reject(new Error('analytics is down')));

app.task(release === '1' ? 'digest' : 'newsletter', { queue: 'mail', cron: '0 3 1 1 *' }, () => {});
