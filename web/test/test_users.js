/* Several users of one browser.
 *
 * Goal: nothing of one user remains for the next, in any tab, and the end of a session has a reason. Method: two tabs of Chromium
 * against the node at CHRONOS_ADDRESS. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api, chronos, until } from './browser.js';
import {
  base,
  button,
  confirm,
  create,
  expectErrors,
  field,
  inspect,
  note,
  open,
  page,
  runSteps,
  see,
  step,
  text,
} from './page.js';

const tokens = {};
let other;

async function logIn(token) {
  await field('Token').fill(token);
  await button('Log in').click();
}

/* Waits until both tabs show @user, and checks that neither has a trace of the admin's work. */
async function bothShow(user) {
  for (const tab of [page, other]) {
    await see(tab.getByText(user));
    assert.doesNotMatch(await tab.locator('body').innerText(), /payroll|admin/);
    assert.doesNotMatch(await tab.evaluate(() => [...document.querySelectorAll('textarea')].map((e) => e.value).join()), /payroll/);
  }
}

/* Leaves a report of lost ticks and a message in the first tab, and a draft in the second. */
async function workAsAdmin() {
  const from_ms = Date.now();
  await api('PauseSchedule', { name: 'payroll' });
  await until(async () => (await api('ListLostTicks', { from_ms, name: 'payroll' })).schedules[0]?.count);
  await open('schedules?state=paused');
  await button('Resume: payroll').click();
  await confirm('Resume');
  await see(page.getByLabel('Lost ticks'));
  await see(note('payroll was resumed'));
  await other.goto(`${base}/#/submit`);
  await other.getByLabel('Shell command').fill('payroll --all');
}

async function afterLogout() {
  await open('overview');
  await logIn(tokens.admin);
  await see(button('Log out'));
  await workAsAdmin();
  await button('Log out').click();
  await see(other.getByLabel('Token'));
  await logIn(`chronos-login:${tokens.team}:@${process.env.CHRONOS_ADDRESS}`);
  await bothShow('team, submitter');
  assert.equal(await other.getByLabel('Queue', { exact: true }).inputValue(), 'shop');
  await button('Log out').click();
}

async function afterRevocation() {
  await logIn((await api('CreateToken', { name: 'admin-2', role: 'ROLE_ADMIN' })).token);
  await see(button('Log out'));
  await workAsAdmin();
  await chronos('token', 'revoke', 'admin-2');
  await see(page.getByRole('alert').getByText('Your session has ended'));
  assert.doesNotMatch(await page.locator('body').innerText(), /payroll|admin-2/);
  await inspect('session-ended');
  await logIn(tokens.team);
  await bothShow('team, submitter');
}

async function sameUser() {
  await open('submit');
  await field('Job type').selectOption('command');
  await field('Command').fill('echo kept');
  await page.context().clearCookies();
  await button('Submit').click();
  await confirm('Run');
  await see(text('Your session has ended'));
  await logIn(tokens.team);
  await see(text('your unsaved changes'));
  assert.equal(await field('Command').inputValue(), 'echo kept');
}

async function failedCheck() {
  await see(other.getByText('team, submitter'));
  await other.goto(`${base}/#/jobs`);
  await page.route('**/v1/GetCaller', (route) => route.abort());
  expectErrors((message) => message.text().startsWith('Failed to load resource'));
  const logInElsewhere = async () => {
    await other.context().clearCookies();
    await other.reload();
    await other.getByLabel('Token', { exact: true }).fill(tokens.team);
    await other.getByRole('button', { name: 'Log in' }).click();
    await see(other.getByText('team, submitter'));
  };
  await logInElsewhere();
  await see(text('Your session has ended'));
  await page.unroute('**/v1/GetCaller');
  await logInElsewhere();
  await see(text('your unsaved changes'));
  assert.equal(await field('Command').inputValue(), 'echo kept');
}

await runSteps(async () => {
  await create('payroll', { cron: ['@every 1s'] });
  process.env.CHRONOS_TOKEN = tokens.admin = (await chronos('auth', 'enable')).trim();
  tokens.team = (await api('CreateToken', { name: 'team', role: 'ROLE_SUBMITTER', queues: ['shop'] })).token;
  other = await page.context().newPage();
  await step('a logout clears both tabs, and a login string logs the next user in', afterLogout);
  await step('so does the login of another user after a revocation', afterRevocation);
  await step('the same user gets a draft back', sameUser);
  await step('also if a tab fails to identify the user after a login in another tab', failedCheck);
});
