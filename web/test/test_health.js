/* Three incidents: a dead pool of workers, a failing task, and a pause that has skipped ticks.
 *
 * Goal: each is visible, with the most severe problem first and with its remedy, and an icon has only one meaning. The page also shows
 * the node's warnings about future work. Method: Chromium against the node at CHRONOS_ADDRESS. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api, chronos, runTasks, until } from './browser.js';
import { button, confirm, create, dialog, field, inspect, open, page, runSteps, see, step, text } from './page.js';

const row = (table, name) => page.getByRole('table', { name: table }).getByRole('row', { name: new RegExp(`^${name} `) });
const iconOf = (scope, word) => scope.locator('.state', { hasText: word }).first().locator('svg').innerHTML();
const area = (name) => page.getByRole('navigation', { name: 'Health' }).getByRole('link', { name: new RegExp(`^${name}`) });
const problems = page.getByLabel('Problems').locator('> li');
const lost = page.getByRole('region', { name: 'Lost ticks' });
const warning = page.locator('.note.warn');

async function reopen(path) {
  await open(path);
  await page.reload();
}

async function deadPool() {
  await runTasks('resize', 'images', [1, 2, 3], () => ''); // The only worker of the queue leaves.
  await api('SubmitJobs', { jobs: Array(40).fill({ spec: { task: { name: 'resize' }, queue: 'images' } }) });
  await api('SetQueue', { name: 'archive', settings: { max_running: 1 } });
  await open('overview');
  await see(area('Queues').locator('.state.warn', { hasText: '1 queue without a worker' }));
  await see(area('Tasks').locator('.state.warn', { hasText: '1 task without a worker' }));
  await see(area('Queues').getByText('images'));
  await see(page.locator('figure', { hasText: 'Waiting time' }).getByText(/^40 still queued, for up to \d/));
  await inspect('dead-pool-overview', false);
  await open('queues');
  await see(row('Queues', 'images').locator('.state.warn', { hasText: 'no worker' }));
  assert.match(await page.locator('tbody th').first().innerText(), /^images/);
  await see(page.getByRole('img', { name: 'Backlog: 40 in the highest sample' }));
  await inspect('dead-pool-queues', false);

  const top = async (selector) => (await page.locator(selector).first().boundingBox()).y;
  assert.ok((await top('.charts')) < (await top('table')));
  await page.setViewportSize({ width: 390, height: 800 });
  assert.ok((await top('table')) < (await top('.charts')));
  await page.setViewportSize({ width: 1440, height: 900 });
  await chronos('job', 'cancel', '--queue', 'images');
}

async function failingTask() {
  await runTasks('send-invoice', 'billing', [1, 2, 3, 4, 5, 6], () => 'ConnectionError: smtp.example.com refused the connection');
  await create('nightly-export', { job: { shell: 'echo "no space left on device"; exit 1' } });
  await api('TriggerSchedule', { name: 'nightly-export' });
  await until(async () => (await api('GetClusterStatus', { with_verdict: true })).verdict.causes.length === 2);
  await reopen('overview');
  await see(problems.nth(1).getByText('task_failing'));
  await see(problems.first().getByText('nightly-export')); // It is critical, and the alarm is a warning.
  await see(area('Queues').locator('.state.warn', { hasText: '1 queue with a task alarm' }));
  await inspect('failing-task-overview', false);

  await runTasks('crop', 'photos', [1], () => '');
  await api('SubmitJob', { spec: { task: { name: 'crop' }, queue: 'photos' } });
  await see(area('Queues').locator('.state.warn', { hasText: '1 queue without a worker' }));
  await see(area('Queues').getByText(/^photos, 1 queue with a task alarm/)); // The name billing belongs to the other problem.
  await chronos('job', 'cancel', '--queue', 'photos');

  await button('Pause: task send-invoice of billing').click();
  await confirm('Pause');
  await see(button('Resume: task send-invoice of billing'));
  assert.equal((await api('GetQueue', { name: 'billing' })).queue.paused_tasks, 1);
  await open('queues');
  const paused = await iconOf(row('Tasks', 'send-invoice'), 'paused');
  assert.notEqual(await iconOf(row('Tasks', 'send-invoice'), 'failing'), paused);
  assert.notEqual(await iconOf(row('Queues', 'billing'), 'failing'), paused);
  await inspect('failing-task-queues', false);
  await button('Resume: task send-invoice of billing').click();
  await chronos('job', 'dismiss', '--failed', '--queue', 'billing');
  await chronos('schedule', 'delete', 'nightly-export');
}

async function pauseOverTicks(pause, ...names) {
  const from_ms = Date.now();
  await chronos(...pause);
  await until(async () => {
    const { schedules } = await api('ListLostTicks', { from_ms });
    return names.every((name) => schedules.some((x) => x.name === name && x.count + x.undecided >= 2));
  });
}

async function lostTicks() {
  const names = ['sync-orders', 'sync-stock'];
  for (const name of names) await create(name, { cron: ['@every 2s'], overlap: 'OVERLAP_POLICY_ALLOW' });
  await pauseOverTicks(['cluster', 'pause', '--reason', 'database upgrade'], ...names);
  await reopen('overview');
  await button('Resume all work').click();
  await confirm('Resume all work');
  await see(lost.getByText('2 schedules lost ticks'));
  for (const name of names)
    await see(lost.getByRole('listitem').filter({ hasText: new RegExp(`^${name}: \\d+ ticks did not run`) }));
  await text('All work is paused').waitFor({ state: 'detached' });
  await inspect('lost-ticks');
  const label = await lost.getByRole('button', { name: /^Run \d+ ticks/ }).innerText();
  await button(label).click();
  await confirm(label);
  await see(text(`${/\d+/.exec(label)[0]} runs started or queued`));
  await lost.waitFor({ state: 'detached' });
  assert.deepEqual((await api('ListLostTicks', { from_ms: Date.now() - 3600000 })).schedules, []);
}

async function lostTicksByCommand() {
  const [{ id }] = (await api('GetClusterStatus')).workers.filter((w) => w.tasks.length === 0);
  await chronos('schedule', 'delete', 'sync-stock');
  await pauseOverTicks(['schedule', 'pause', 'sync-orders'], 'sync-orders');
  await reopen('schedules');
  await button('Resume: sync-orders').click();
  await confirm('Resume');
  const [program, ...words] = (await lost.locator('.command code').innerText()).split(' ');
  assert.equal(program, 'chronos');
  await chronos(...words);
  await button('Check again').click();
  await lost.waitFor({ state: 'detached' });

  // A drain that has cost nothing gets no report.
  await api('SetDrain', { worker_id: id, on: true });
  await reopen('cluster');
  await Promise.all([page.waitForResponse('**/v1/ListLostTicks'), button(`Undrain: worker ${id}`).click()]);
  await see(button(`Drain: worker ${id}`));
  assert.equal(await lost.count(), 0);

  // If the records of a stop were removed, the report says so, and offers no run.
  const counts = { count: 0, unrecorded: 0, undecided: 0, first_tick_ms: 0, last_tick_ms: 0 };
  const unknown = { unknown_from_ms: Date.parse('2026-06-30'), unknown_until_ms: Date.parse('2026-07-01') };
  const schedules = [{ name: 'sync-orders', host: '', obstacle: '', ...counts, ...unknown }];
  await page.route('**/v1/ListLostTicks', (route) => route.fulfill({ json: { schedules, next_page_token: '' } }));
  await api('PauseSchedule', { name: 'sync-orders' });
  await open('schedules');
  await button('Resume: sync-orders').click();
  await confirm('Resume');
  await see(lost.getByText('1 schedule may have lost ticks'));
  await see(lost.getByText('sync-orders: no records from 2026-06-30 05:30:00'));
  assert.equal(await lost.getByRole('button', { name: /^Run/ }).count(), 0);
  await button('Leave them skipped').click();
  await page.unroute('**/v1/ListLostTicks');
  await chronos('schedule', 'delete', 'sync-orders');
}

async function warnings() {
  await api('SetCalendar', { name: 'holidays', weekdays: [], days: [{ date: '2099-12-25' }] });
  await open('calendars');
  await button('Edit: holidays').click();
  await page.getByLabel('Dates').fill('2100-01-01');
  await confirm('Save');
  await see(warning.getByText('2099-12-25'));

  const spec = { name: 'foreign', cron: ['@every 5h'], time_zone: 'Europe/Berlin', job: { shell: 'true' } };
  const [expected] = (await api('PreviewSchedule', { spec })).warnings;
  await open('new');
  await field('Name').fill(spec.name);
  await page.getByLabel('Cron expression').first().fill(spec.cron[0]);
  await field('Time zone').fill(spec.time_zone);
  await page.getByLabel('Shell command').first().fill('true');
  await see(page.getByLabel('Preview').getByText(expected));
  await button('Review and save').click();
  await see(dialog.getByText(expected));
  await confirm('Create');
  await see(warning.getByText(expected));
}

async function awaitedRetry() {
  const retry = { times: 1, delay_ms: 3600000, max_delay_ms: 3600000 };
  const [id] = await runTasks('silent', 'other', [1], () => 'timeout', { retry });
  await create('flow', { job: undefined, steps: [{ name: 'load', job: { shell: 'exit 1', retry } }] });
  const { run_id } = (await api('TriggerSchedule', { name: 'flow' })).outcome;
  await until(async () => (await api('ListJobs', { schedule: 'flow' })).jobs.some((j) => j.failures > 0));
  for (const path of [`jobs/${id}`, `runs/${run_id}?step=load`]) {
    await Promise.all([page.waitForResponse('**/v1/GetJobLogs?*'), open(path)]);
    await see(page.locator('.output').getByText(/timeout|no output/i));
    assert.equal(await page.locator('.output .live').count(), 0, path);
  }
}

await runSteps(async () => {
  await step('a queue without a worker is a problem, and has a backlog', deadPool);
  await step('a failing task can be paused from its alarm, which follows a critical problem', failingTask);
  await step('the end of a pause names the lost ticks, and a button runs them', lostTicks);
  await step('the command that the page shows runs them too', lostTicksByCommand);
  await step("changes of future work show the node's warnings", warnings);
  await step('the output of a job that awaits its retry is neither live nor reconnecting', awaitedRetry);
});
