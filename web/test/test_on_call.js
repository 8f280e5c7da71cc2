/* An incident in the dashboard.
 *
 * Goal: the overview reports what needs attention, waiting jobs say why and can be run now, calendars and login rules can be
 * edited, and every form is safe to submit again (writes.js). Method: Chromium against the node at CHRONOS_ADDRESS, with this
 * script as the application worker. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api, runTasks, until } from './browser.js';
import { hostile } from './hostile.js';
import { base, confirm, create, dialog, field, inspect, open, page, runSteps, see, step, text } from './page.js';
import { loseEveryResponse } from './writes.js';

const verdict = (words) => see(page.locator('.verdict').getByText(words, { exact: true }));
const click = (label) => page.locator('main button').getByText(label, { exact: true }).first().click();
const countOf = async (reason) => (await api('ListJobs', { waiting: [`WAIT_REASON_${reason}`] })).jobs.length;
const retry = { retry: { times: 3, delay_ms: 3600000 } };

async function overview() {
  await page.goto(base);
  await verdict('Nothing needs attention');
  await see(text('chronos cron enable'));
  await create('yearly', { description: 'Closes the books.' });
  await runTasks('invoice', 'billing', [1, 2], (n) => n === 1 && hostile[1]);
  await runTasks('send', 'mail', [1, 2, 3, 4], (n) => `ConnectionError: 10.0.0.${n} refused`, retry);
  await page.reload();
  await verdict('No alarms, but 1 open failure, 4 jobs retrying');
  assert.match(await page.locator('.areas a').nth(1).innerText(), /^Tasks and jobs\s+No alarms\s+1 open failure, 4 jobs retrying$/);
  assert.match(await page.getByLabel('Largest causes').innerText(), /ConnectionError[^]*4 retrying[^]*<img[^]*1 failed/);
  assert.match(await page.getByLabel('Next runs').innerText(), /yearly\s+Closes the books/);
  await see(page.getByLabel('Throughput: 1 completed, 1 failed'));
  await inspect('overview');

  // If the failures cannot be read, the page reports that. The verdict is the node's, and does not depend on them.
  await page.route('**/v1/ListJobs', (route) => route.fulfill({ status: 400, json: { detail: 'unreadable' } }));
  await page.reload();
  await see(text('unreadable'));
  await verdict('Nothing needs attention');
  await page.unrouteAll({ behavior: 'ignoreErrors' });

  await create('repair', { params: [{ name: 'N', default_value: '1' }], job: { shell: 'echo "account $N"; test "$N" = 2' } });
  for (const env of [{}, { N: '2' }]) {
    const { job_id } = (await api('TriggerSchedule', { name: 'repair', env })).outcome;
    await until(async () => (await api('GetJob', { job_id })).job.finished_at_ms);
  }
  await page.reload();
  await verdict('Needs attention');
  assert.equal(await page.getByLabel('Problems').locator('.cause').innerText(), '1 earlier run failed');
}

async function waiting() {
  const [id] = await runTasks('sync', 'crm', [1], () => 'TimeoutError: first line\nsecond line', retry);
  const { job_id } = await api('SubmitJob', { spec: { noop: {}, delay_ms: 3600000 } });
  await api('SubmitJob', { spec: { noop: {}, after: [job_id] } });
  await open('jobs?state=WAIT_REASON_RETRYING');
  await see(page.getByLabel('Kinds of job').getByText('Retrying 5'));
  assert.match(await page.getByLabel('Kinds of job').innerText(), /Queued 0\s+Scheduled 1\s+Retrying 5\s+Blocked 1/);
  assert.match(await page.locator('tbody tr', { hasText: id }).innerText(), /TimeoutError[^]*Retrying\s+attempt 2 of 4 in \d+ min/);
  await open(`jobs/${id}`);
  assert.equal(await page.locator('.attempts code').innerText(), 'TimeoutError: first line\nsecond line');
  assert.doesNotMatch(await page.content(), /x0a/);
  await click('Run now');
  await confirm('Run now');
  await see(page.locator('.state-line', { hasText: 'Queued' }).getByText('attempt 2 of 5'));

  await runTasks('resize', 'images', [1, 2], (n) => (n === 1 ? 'OSError: bad image' : 'MemoryError'), retry);
  await open('retries');
  await see(text('6 retrying jobs'));
  await page.getByLabel('Run now: ConnectionError').click();
  await confirm('Run now');
  await see(text('4 jobs queued'));
  assert.deepEqual([await countOf('QUEUED'), await countOf('RETRYING')], [5, 2]);
  await api('PauseQueue', { name: 'images' });
  await open('jobs?error=MemoryError');
  await click('Run now');
  await confirm('Run 1 job now');
  await see(text(/^1 job queued\..*paused/));
  await open('retries?queue=images');
  await click('Run all now');
  await confirm('Run now');
  await see(text('No retrying jobs match the filter'));
  assert.deepEqual([await countOf('RETRYING'), await countOf('SCHEDULED')], [0, 1]);
}

async function calendarsAndRules() {
  await api('SetCalendar', { name: 'holidays', weekdays: ['sun'], days: [{ date: '2099-01-01', label: hostile[1] }] });
  await open('calendars');
  await click('Edit');
  const dates = dialog.getByLabel('Dates');
  const first = await dates.inputValue();
  await dates.fill(`${first}\n2099-12-24 to 2099-12-26`);
  await confirm('Save');
  await see(text('must be one date'));
  await dates.fill(`${first}\n2099-12-25`);
  await dialog.getByLabel('Sat').check();
  await confirm('Save');
  await see(text('sat, sun'));
  assert.deepEqual((await api('GetCalendar', { name: 'holidays' })).calendar.days, [
    { date: '2099-01-01', label: hostile[1] },
    { date: '2099-12-25', label: '' },
  ]);
  await api('DeleteCalendar', { name: 'holidays' });

  const grant = { name: 'billing', role: 'ROLE_OPERATOR', queues: ['billing'], ttl_ms: 3600000 };
  await api('CreateLoginRule', { grant, claims: ['groups=billing'] });
  await open('cluster/login-rules');
  await click('Edit');
  await field('Claims').fill('groups=finance');
  await confirm('Save and end its sessions');
  await see(page.locator('tbody').getByText('groups=finance'));
  const [rule] = (await api('ListLoginRules')).rules;
  assert.deepEqual([rule.grant.role, rule.grant.queues, rule.ttl_ms], [grant.role, grant.queues, grant.ttl_ms]);
  await api('DeleteLoginRule', { name: 'billing' });
}

await runSteps(async () => {
  await step('the overview has first steps, and then failures, retries and next runs', overview);
  await step('waiting jobs say why, and run now by job, cause and filter', waiting);
  await step('calendars and login rules are edited', calendarsAndRules);
  await step('every write is safe to repeat after a lost response', loseEveryResponse);
});
