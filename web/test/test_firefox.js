/* The main flows of the dashboard in Firefox.
 *
 * Goal: logging in, the forms, dialogs, live output, workflows and every page work outside Chromium. Method: the distribution's
 * Firefox, through WebDriver BiDi, against the node at CHRONOS_ADDRESS. Usage: tests/system/api/test_pages.py, which sets
 * DASHBOARD_BROWSER=firefox. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { chronos } from './browser.js';
import { hostile } from './hostile.js';
import {
  button,
  confirm,
  create,
  directory,
  field,
  heading,
  link,
  open,
  output,
  page,
  runSteps,
  see,
  seeError,
  step,
  text,
} from './page.js';

const gate = join(directory, 'go');

async function logIn() {
  process.env.CHRONOS_TOKEN = (await chronos('auth', 'enable')).trim();
  await open('schedules');
  assert.match(await page.evaluate(() => window.navigator.userAgent), /Firefox/);
  await field('Token').fill(process.env.CHRONOS_TOKEN);
  await button('Log in').click();
  await see(text('No schedules yet'));
}

async function createAndRun() {
  await link('New schedule').click();
  await field('Name').fill('backup');
  await field('Cron expression').fill('61 2 * * *');
  await seeError('Cron expression', 'the minute must be 0-59');
  await field('Cron expression').fill('@manual');
  await field('Shell command').fill(`echo begin; until [ -e ${gate} ]; do sleep 0.1; done; echo '${hostile[1]}'; exit 3`);
  await button('Review and save').click();
  await confirm('Create');
  await button('Run now').click();
  await confirm('Run');
  await link('View job').click();
  await see(output.getByText('begin'));
  writeFileSync(gate, '');
  await see(output.getByText(hostile[1]));
  await see(text('Failed, exit code 3'));
  await field('Search the output').fill('BEGIN');
  await see(text('1 of 1'));
}

async function findFailure() {
  await open('schedules');
  await button('Pause: backup').click();
  await confirm('Pause');
  await see(button('Resume: backup'));
  await page.getByRole('link', { name: 'backup', exact: true }).click();
  await see(page.getByRole('region', { name: 'End of the output' }).getByText(hostile[1]));
  await button('Resume schedule').click();
  await see(text('backup was resumed'));
}

async function workflow() {
  const steps = [
    { name: 'fetch', job: { noop: {} } },
    { name: 'load', after: ['fetch'], job: { shell: 'echo no rows; exit 1' } },
  ];
  await create('etl', { cron: ['@manual'], job: undefined, steps });
  await open('schedules/etl');
  await button('Run now').click();
  await confirm('Run');
  await link(/^load in run .*Failed/).click();
  await see(output.getByText('no rows'));
  await button(/^Rerun$/).click();
  await confirm('Rerun');
  await see(button(/^fetch Reused/));
}

async function everyPage() {
  await page.setViewportSize({ width: 390, height: 800 });
  const pages = {
    schedules: 'Schedules',
    'schedules/etl': 'etl',
    jobs: 'Jobs',
    timeline: 'Timeline',
    cluster: 'Cluster',
    submit: 'Submit a job',
  };
  for (const [path, title] of Object.entries(pages)) {
    await open(path);
    await see(heading(title));
    await see(page.locator('main :is(table, .timeline, .editor)'));
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 390), `${title} is too wide for a phone`);
  }
  await button('Log out').click();
  await see(heading('Log in'));
}

await runSteps(async () => {
  await step('a user logs in', logIn);
  await step('a schedule is created and run, and its output is followed', createAndRun);
  await step('the failing schedule shows its cause', findFailure);
  await step('a workflow is run and rerun', workflow);
  await step('every page fits a phone', everyPage);
});
