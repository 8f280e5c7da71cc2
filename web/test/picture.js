/* Makes the picture of the README: schedules with a past on a cluster of their own, seen in a browser.
 *
 *     CHRONOS_BIN=$PWD/build/release/chronos tools/with_cluster.sh build/release/chronos \
 *         node web/test/picture.js docs/dashboard.png
 */
import { statSync } from 'node:fs';
import { address, chronos, openBrowser } from './browser.js';

const LIMIT = 150 * 1024;
const file = process.argv[2];

/* Runs take as long as two digits of their id say: some more, some less. */
const work = 'n=$(printf %s "$CHRONOS_JOB_ID" | cksum | cut -c2-3); sleep "0.$n"; echo "done after 0.$n s"';
const fails = (line) => `sleep 0.1; echo '${line}'; exit 1`;

/* Name, when, how far back its past goes, and how its last runs fail. */
const schedules = [
  ['backup-photos', '15 3 * * *', '17d', 'rsync: connection unexpectedly closed [sender]', 3],
  ['billing-report', '30 2 * * *', '20d'],
  ['cleanup-sessions', '@hourly', '20h'],
  ['database-vacuum', '0 */6 * * *', '5d'],
  ['export-orders', '*/5 * * * *', '80m'],
  ['invoices', '0 8 * * mon', '90d'],
  ['newsletter', '0 9 * * tue,thu', '60d'],
  ['ping-probes', '*/2 * * * *', '40m'],
  ['search-index', '20 * * * *', '20h'],
  ['sync-customers', '*/10 * * * *', '190m', 'HTTP 503: try again later', 1],
  ['thumbnails', '45 * * * *', '12h'],
];

const ended = (id) => chronos('job', 'logs', '--follow', id);
const trigger = async (name) => JSON.parse(await chronos('schedule', 'trigger', name, '-o', 'json')).outcome;

async function make([name, cron, since, line, times = 0]) {
  await chronos('schedule', 'create', name, '--cron', cron, '--shell', work);
  const past = ['--from', since, '--until', '1s', '--ignore-overlap', '-o', 'json'];
  const { outcomes } = JSON.parse(await chronos('schedule', 'backfill', name, ...past));
  await Promise.all(outcomes.map((o) => ended(o.job_id)));
  if (line) await chronos('schedule', 'update', name, '--shell', fails(line));
  for (let i = 0; i < times; i++) await ended((await trigger(name)).job_id);
}

/* Two ticks find an earlier run open. */
async function overlap(name) {
  const open = await trigger(name);
  // The command line fails, because nothing began.
  for (let i = 0; i < 2; i++) await trigger(name).catch(() => undefined);
  await ended(open.job_id);
  for (let i = 0; i < 4; i++) await ended((await trigger(name)).job_id);
}

for (const schedule of schedules) await make(schedule);
await overlap('export-orders');
await chronos('schedule', 'pause', 'invoices', '--reason', 'waiting for the new printer');

const browser = await openBrowser();
const page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
await page.goto(address());
await page.locator('tbody tr').nth(schedules.length - 1).waitFor();
await page.screenshot({ path: file });
await browser.close();
if (statSync(file).size > LIMIT) throw new Error(`${file} is larger than ${LIMIT} bytes`);
