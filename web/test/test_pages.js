/* What people do with the dashboard, in a browser, on a real node.
 *
 * Goal: what is broken is seen first, can be read, run again and paused; whoever only looks is offered nothing else; every
 * page can be used with the keyboard and read by screen readers, in both themes; users' text stays text. Method: Chromium
 * against the node at CHRONOS_ADDRESS, whose schedules and jobs the command line CHRONOS_BIN makes. Nothing waits for a time,
 * only for what is to be seen. Usage: tests/system/api/test_pages.py starts node and this. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { address, chronos, openBrowser } from './browser.js';
import { hostile } from './hostile.js';

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const directory = mkdtempSync(join(tmpdir(), 'chronos-pages-'));
const gate = join(directory, 'go');
const base = address();
const complaints = [];
let ran = 0;

const browser = await openBrowser();
const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
page.setDefaultTimeout(15000);
page.on('pageerror', (error) => complaints.push(`error: ${error}`));
page.on('dialog', (dialog) => complaints.push(`dialog: ${dialog.message()}`));
page.on('console', (message) => {
  // Chromium notes each refused call; here that is a cluster that asks for a token.
  const isRefusal = message.text().includes('status of 401');
  if (message.type() === 'error' && !isRefusal) complaints.push(`console: ${message.text()}`);
});
await page.exposeFunction('pwned', () => complaints.push('a hostile text ran'));

const link = (name) => page.getByRole('link', { name });
const button = (name) => page.getByRole('button', { name });
const heading = (name) => page.getByRole('heading', { name, level: 1 });
const output = page.getByRole('region', { name: 'Output of job' });
const see = (locator) => locator.first().waitFor();

async function open(path) {
  await page.goto(`${base}/#/${path}`);
}

async function step(name, part) {
  const began = Date.now();
  await part();
  assert.deepEqual(complaints, [], name);
  ran++;
  console.log(`ok      ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
}

/* ---- what there is ------------------------------------------------------------------------------ */

async function prepare() {
  const wait = 'echo begin; until [ -e "$0" ]; do sleep 0.02; done; echo "the disk is full"; exit 3';
  writeFileSync(gate, '');
  await chronos('schedule', 'create', 'backup', '--cron', '30 2 * * *', '--', 'sh', '-c', wait, gate);
  await chronos('schedule', 'create', 'a-report', '--cron', '@hourly', '--', 'sh', '-c', 'echo "$COLOUR: $1"', 'sh');
  const run = JSON.parse(await chronos('schedule', 'trigger', 'backup', '-o', 'json'));
  await chronos('job', 'logs', '--follow', run.outcome.job_id);
  rmSync(gate);
}

/* ---- what people do ------------------------------------------------------------------------------ */

async function brokenFirst() {
  await open('');
  await see(heading('Schedules'));
  const first = page.locator('tbody tr').first();
  await see(first.getByText('failing'));
  assert.match(await first.innerText(), /backup[^]*02:30[^]*The last run failed[^]*exit code 3[^]*the disk is full/);
  await first.getByRole('link', { name: 'last run of backup' }).click();
  await see(output.getByText('the disk is full'));
  await see(page.getByText('exit code 3'));
  const why = page.getByRole('region', { name: 'Explanation' });
  assert.match(await why.locator('strong').innerText(), /^j\w+ failed: its command returned exit code 3$/);
  await see(why.getByRole('listitem').getByText('It is a run of schedule backup'));
  assert.match(await why.locator('code').innerText(), /^chronos job logs j\w+$/);
  await page.getByRole('navigation', { name: 'Breadcrumb' }).getByRole('link', { name: 'backup' }).click();
  await see(why.getByText('backup is failing'));
  await see(why.getByText('Last line of output: the disk is full'));
  await page.goBack();
  await see(output.getByText('the disk is full'));
}

async function runAgain() {
  await button('Run again').click();
  await see(page.getByText('Running'));
  await see(output.getByText('begin'));
  assert.equal(await output.getByText('the disk is full').count(), 0);
  writeFileSync(gate, '');
  await see(output.getByText('the disk is full'));
  await see(page.getByText('Failed, exit code 3'));
}

async function pauseAndResume() {
  const paused = async () => JSON.parse(await chronos('schedule', 'get', 'backup', '-o', 'json')).paused;
  await open('');
  await button('Pause: backup').click();
  await see(button('Resume: backup'));
  assert.equal(await paused(), true);
  await button('Undo').click();
  await see(button('Pause: backup'));
  assert.equal(await paused(), false);
}

/* With the keyboard alone. */
async function otherValues() {
  await open('schedules/a-report');
  await button('Run with parameters').focus();
  await page.keyboard.press('Enter');
  await see(page.getByRole('dialog'));
  // The browser tells of a closed dialog a frame later. A key that comes before that must not be lost.
  for (let i = 0; i < 10; i++) {
    await page.keyboard.press('Escape');
    await page.keyboard.press('Enter');
    await page.evaluate(() => new Promise((done) => window.requestAnimationFrame(() => window.requestAnimationFrame(done))));
    assert.equal(await page.getByRole('dialog').count(), 1, 'Escape and Enter open the dialog again');
  }
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await page.keyboard.press('Enter'); // the focus is back on the button that opened it
  await see(page.getByRole('dialog'));
  await page.getByLabel('Additional arguments').focus();
  await page.keyboard.type('and "blue"');
  await page.keyboard.press('Tab');
  await page.keyboard.type('COLOUR=green');
  await page.getByRole('dialog').getByRole('button', { name: 'Run', exact: true }).press('Enter');
  await see(output.getByText('green: and "blue"'));
}

async function filters() {
  await open('');
  await page.getByPlaceholder('Name or label').fill('REPORT');
  await page.keyboard.press('Enter');
  await link('backup').first().waitFor({ state: 'detached' });
  await see(link('a-report'));
  await page.getByLabel('State').selectOption('paused');
  await see(page.getByText('No schedules match the filter'));
}

/* Each page in both themes, by the rules of axe. */
async function everyoneCanRead() {
  const { jobs } = JSON.parse(await chronos('job', 'list', '-o', 'json'));
  const found = [];
  for (const path of ['', 'schedules/backup', `jobs/${jobs[0].id}`, 'jobs', 'timeline', 'cluster']) {
    await open(path);
    await page.locator('main :is(table, pre, .timeline)').first().waitFor();
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme });
      // Only colours differ between the themes.
      const rules = colorScheme === 'dark' ? ['color-contrast'] : undefined;
      found.push(...(await findings(`${path || 'schedules'}, ${colorScheme}`, rules)));
    }
  }
  assert.deepEqual(found, []);
}

async function findings(where, rules) {
  if (!(await page.evaluate('window.axe'))) await page.evaluate(axe);
  const options = { resultTypes: ['violations'], ...(rules && { runOnly: rules }) };
  const { violations } = await page.evaluate((o) => window.axe.run(document, o), options);
  return violations.flatMap((v) => v.nodes.map((n) => `${where}: ${v.id}: ${n.html.slice(0, 200)} ${n.failureSummary}`));
}

async function textStaysText() {
  assert.equal(hostile.length, 50);
  const labels = Object.fromEntries(hostile.slice(0, 30).map((text, i) => [`l${i}`, text]));
  const spec = { command: { argv: ['/usr/bin/printf', '%s\\n', ...hostile] }, labels };
  const jobs = hostile.map((text) => ({ spec: { noop: {}, name: text } }));
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ jobs: [...jobs, { spec }] });
  const answer = await fetch(`${base}/v1/SubmitJobs`, { method: 'POST', headers, body });
  const { results } = await answer.json();
  assert.equal(results.filter((r) => r.code === 0).length, 51, JSON.stringify(results));
  const id = results[50].job_id;

  await open('jobs');
  await see(link(hostile[0]));
  const names = await page.locator('tbody th a').allTextContents();
  assert.deepEqual(hostile.slice(1).filter((text) => !names.includes(text)), []);
  await open(`jobs/${id}`);
  await see(output.getByText(hostile[49]));
  assert.equal(await output.textContent(), hostile.map((text) => `${text}\n`).join(''));
  const details = await page.getByRole('complementary').textContent();
  assert.deepEqual(Object.values(labels).filter((text) => !details.includes(text)), []);
}

/* Needs the 51 jobs of textStaysText, which do not fit on one page. */
async function paging() {
  await open('jobs');
  await button('Next').click();
  await see(page.getByText('Page 2'));
  await see(link('backup'));
  await button('Previous').click();
  await see(page.getByText('Page 1'));
  await button('Next').click();
  await see(page.getByText('Page 2'));
  // A new filter starts on its first page, and "Show all" clears the search field.
  const search = page.getByLabel('Command or name');
  await search.fill('no such command');
  await page.keyboard.press('Enter');
  await see(link('Show all'));
  assert.equal(await button('Previous').count(), 0);
  await link('Show all').click();
  await see(button('Next'));
  assert.equal(await search.inputValue(), '');
}

/* In a closed cluster. */
async function onlyLooks() {
  const admin = (await chronos('auth', 'enable')).trim();
  process.env.CHRONOS_TOKEN = admin;
  const viewer = (await chronos('token', 'create', 'eve', '--role', 'viewer')).trim();
  await open('');
  await page.reload();
  await see(heading('Log in'));
  assert.deepEqual(await findings('login'), []);
  await page.getByLabel('Token', { exact: true }).fill('chr_wrong');
  await button('Log in').click();
  await see(page.getByRole('alert'));
  await page.getByLabel('Token', { exact: true }).fill(viewer);
  await page.keyboard.press('Enter');
  await see(page.getByText('eve, viewer'));
  await see(link('backup'));
  assert.equal(await page.getByRole('button', { name: /Run|Pause|Resume|Cancel/ }).count(), 0);
  assert.equal(await page.evaluate(() => document.cookie), '', 'the cookie is none that scripts can read');
  await link('backup').first().click();
  await see(heading('backup'));
  assert.equal(await page.getByRole('button', { name: /Run|Pause|Resume|Cancel/ }).count(), 0);
  await button('Log out').click();
  await see(heading('Log in'));
  await page.getByLabel('Token', { exact: true }).fill(admin);
  await page.keyboard.press('Enter');
  await see(button('Run now'));
}

/* The files come compressed, are kept by the browser until they change, and may do nothing but their work. */
async function files() {
  const first = await fetch(`${base}/`);
  assert.match(first.headers.get('content-security-policy'), /^default-src 'none'; script-src 'self';/);
  const again = await fetch(`${base}/`, { headers: { 'if-none-match': first.headers.get('etag') } });
  assert.equal(again.status, 304);
  assert.equal((await fetch(`${base}/pages/../etc/passwd`)).status, 404);
}

try {
  await prepare();
  await step('the files and their policy', files);
  await step('what is broken comes first, and its last run can be read', brokenFirst);
  await step('it is run again, and its output is read as it comes', runAgain);
  await step('it is paused, and that is taken back', pauseAndResume);
  await step('it is run with other values, by keyboard', otherValues);
  await step('schedules are found by name and state', filters);
  await step('no page has findings of axe, light or dark', everyoneCanRead);
  await step('hostile texts stay text', textStaysText);
  await step('the job list has pages and a filter', paging);
  await step('who has a token logs in, and a viewer only looks', onlyLooks);
} catch (error) {
  console.log(`FAILED  ${error.stack}\nat ${page.url()}\n${complaints.join('\n')}`);
  console.log((await page.locator('body').innerText()).slice(0, 3000));
  process.exitCode = 1;
} finally {
  await browser.close();
  rmSync(directory, { recursive: true, force: true });
}
console.log(`${ran} steps`);
