/* A cluster that does no work, because a hold keeps it at the feature level of its stored data.
 *
 * Goal: a user can log in, every page names the cause, the overview and the Cluster page give the remedy, and the dashboard
 * recovers after that remedy. Method: Chromium against the held node at CHRONOS_ADDRESS, with the token CHRONOS_TOKEN. Usage:
 * tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { chronos } from './browser.js';
import { button, expectErrors, field, heading, inspect, open, page, runSteps, see, step, text } from './page.js';

const CAUSE = /does no work until it has left feature level 8, at which the setting cluster\.hold_level of node 1 holds it/;
const isUnavailable = (message) => /status of 503/.test(message.text());

async function seeAlarm() {
  const alarm = page.locator('.alarms > li.bad', { hasText: 'Critical: upgrade' });
  await see(alarm.getByText(CAUSE));
  await see(alarm.getByText('chronos cluster finalize'));
  await see(alarm.getByText('To go back, install the previous release'));
}

async function logIn() {
  expectErrors(isUnavailable);
  await open('overview');
  await field('Token').fill(process.env.CHRONOS_TOKEN);
  await button('Log in').click();
  await see(page.locator('.verdict.bad').getByText('Needs attention'));
  await seeAlarm();
  await see(page.locator('.trouble').getByText(CAUSE));
  assert.equal(await page.locator('.areas a.ok').count(), 0, 'no part of the cluster is OK');
  await inspect('upgrade-overview');
}

async function otherPages() {
  expectErrors(isUnavailable);
  const paths = ['schedules', 'schedules/a', 'timeline', 'calendars', 'approvals', 'jobs', 'jobs/j11', 'failures', 'queues'];
  for (const path of [...paths, 'cluster/tokens', 'cluster/audit']) {
    await open('nowhere');
    await see(heading('Page not found'));
    await open(path);
    await see(page.locator('.trouble').getByText(CAUSE));
    await see(page.locator('.banner.bad').getByText(CAUSE));
  }
  await page.locator('.banner', { hasText: CAUSE }).getByRole('link').click();
  await seeAlarm();
  await see(text('Feature level8'));
  await inspect('upgrade-cluster');
}

async function finalize() {
  expectErrors(isUnavailable);
  await open('overview');
  await see(page.locator('.trouble'));
  await chronos('cluster', 'finalize');
  await see(page.getByRole('region', { name: 'Next runs' }));
  await text(CAUSE).first().waitFor({ state: 'detached' });
}

await runSteps(async () => {
  await step('a user logs in, and sees the alarm with its remedy', logIn);
  await step('every page names the cause', otherPages);
  await step('the overview recovers when the hold ends', finalize);
});
