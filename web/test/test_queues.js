/* The Queues page.
 *
 * Goal: it shows the figures and charts of each queue and task, a failing task is reported on the front page, and the page is
 * accessible at both widths and in both themes. Method: Chromium against the node at CHRONOS_ADDRESS, with this test as the
 * application worker. If SCREENSHOTS names a directory, pictures are saved there. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { api } from './browser.js';
import { button, findings, heading, link, open, page, runSteps, see, step, text } from './page.js';

const submit = (queue, name, count) => api('SubmitJobs', { jobs: Array(count).fill({ spec: { task: { name }, queue } }) });
const row = (table, name) =>
  page
    .getByRole('table', { name: table })
    .getByRole('row')
    .filter({ has: page.getByRole('rowheader').getByRole('link', { name, exact: true }) });
const cells = (table, name) => row(table, name).getByRole('cell').allTextContents();
const chart = (name) => page.getByRole('img', { name });

async function run(queue, name, count, outcome) {
  await submit(queue, name, count);
  const worker = { tasks: [name], queues: [queue], slots: count };
  const reports = [];
  while (reports.length < count) {
    const { cursor, assignments } = await api('PollTasks', worker);
    worker.cursor = cursor;
    reports.push(...assignments.map(({ attempt }) => ({ attempt, outcome: `ATTEMPT_OUTCOME_${outcome}`, started: true })));
  }
  await api('PollTasks', { ...worker, reports, leaving: true, no_wait: true });
}

async function figures() {
  await open('queues');
  await see(text('No queues to show'));
  await run('mail', 'send', 12, 'COMPLETED');
  await run('mail', 'mail/digest:daily', 1, 'FAILED');
  await run('billing', 'charge', 3, 'COMPLETED');
  await submit('video', 'encode', 1000);
  await see(link('1,000 waiting in video'));
  assert.match((await cells('Queues', 'mail')).join('|'), /^active\|0\|0\|-\|0\|12\|1\|[\d.]+m?s\|/);
  assert.match((await cells('Tasks', 'encode')).join('|'), /^no worker\|video\|1,000\|0\|[\d.]+m?s\|none\|0\|0\|-\|/);
  assert.equal((await cells('Queues', 'video')).at(-2), '1,000');
  await see(chart('Throughput: 15 completed, 1 failed'));
  await see(chart('Failures: 1 failed, 0 attempts retried'));
  await see(chart(/^Waiting time: [\d.]+m?s on average/));
  await chart(/^Throughput/).hover({ position: { x: 2, y: 20 } });
  await see(chart('Throughput: 0 completed, 0 failed'));
  await button('Last week').click();
  await see(text('in 3 hours'));
  await link('mail/digest:daily').first().click();
  await see(heading('Task mail/digest:daily'));
  await see(chart('Throughput: 0 completed, 1 failed'));
  assert.equal(await button('Last week').getAttribute('aria-pressed'), 'true');
  assert.equal(await link(/^1 failed in/).getAttribute('href'), '#/failures?queue=mail&task=mail%2Fdigest%3Adaily');
  await page.getByRole('link', { name: 'mail', exact: true }).click();
  await see(heading('Queue mail'));
  await see(chart('Throughput: 12 completed, 1 failed'));
  await link('12 completed in task send of mail').click();
  await see(heading('Jobs'));
  await open('queues/mail?task=nothing');
  await see(text('No such task'));
}

async function failingTask() {
  await run('mail', 'send', 40, 'FAILED');
  await open('schedules');
  await page.reload();
  const banner = page.getByRole('status').filter({ hasText: 'Queue warning' });
  await see(banner.getByText(/Task send in queue mail: failing since .* its last 40 attempts have failed/));
  await banner.getByRole('link', { name: 'Details' }).click();
  await see(heading('Task send'));
  await see(row('Tasks', 'send').locator('.warn').getByText('failing', { exact: true }));
  await open('cluster');
  assert.equal(await link('Show failures').getAttribute('href'), '#/failures?queue=mail&task=send');
  await link('Queues').click();
  await see(row('Queues', 'mail').getByText('failing'));
  assert.deepEqual(await page.getByRole('table', { name: 'Queues' }).getByRole('rowheader').allTextContents(), [
    'mail',
    'video',
    'billing',
  ]);
}

async function appearance() {
  const found = [];
  await run('q'.repeat(128), 't'.repeat(128), 1, 'COMPLETED');
  await see(link('t'.repeat(128)));
  for (const [width, colorScheme] of [
    [1440, 'light'],
    [1440, 'dark'],
    [390, 'light'],
    [390, 'dark'],
  ]) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    found.push(...(await findings(`${width}, ${colorScheme}`, colorScheme === 'dark' ? ['color-contrast'] : undefined)));
    if (process.env.SCREENSHOTS)
      await page.screenshot({ path: join(process.env.SCREENSHOTS, `queues-${width}-${colorScheme}.png`), fullPage: true });
  }
  assert.deepEqual(found, []);
  for (const width of [360, 900, 1100]) {
    await page.setViewportSize({ width, height: 900 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
  }
}

async function recovery() {
  await api('PauseTask', { name: 'video', task: 'encode' }); // Its jobs raise the alarm no_worker after a minute.
  await run('mail', 'send', 120, 'COMPLETED');
  await see(row('Queues', 'mail').getByText('active'));
  await open('cluster');
  await see(text('Healthy'));
}

async function failingQueue() {
  await api('SubmitJobs', { jobs: Array(5).fill({ spec: { command: { argv: ['false'] }, queue: 'hooks' } }) });
  await open('queues');
  await see(row('Queues', 'hooks').locator('.warn').getByText('failing', { exact: true }));
  await see(row('Queues', 'hooks').getByText('100% of its recent jobs have failed'));
}

async function pauseReason() {
  await api('PauseTask', { name: 'mail', task: 'send', reason: 'moving to j2ee' });
  await open('queues/mail');
  await see(text('moving to j2ee'));
  assert.equal(await link('j2ee').count(), 0);
}

await runSteps(async () => {
  await step('queues and tasks have figures and charts', figures);
  await step('a failing task is on the front page', failingTask);
  await step('the page is accessible at both widths and in both themes', appearance);
  await step('the warning ends when the task recovers', recovery);
  await step('a queue whose other jobs fail has a warning', failingQueue);
  await step('a word in the reason of a pause is not a link', pauseReason);
});
