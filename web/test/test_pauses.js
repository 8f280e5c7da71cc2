/* The pauses of several users.
 *
 * Goal: one user does not end or shorten the pause of another unawares, and the overview shows a forgotten pause. Method: Chromium
 * against the node at CHRONOS_ADDRESS. The other user calls the API. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api } from './browser.js';
import { button, confirm, create, dialog, field, note, open, page, runSteps, see, step } from './page.js';

async function pauseForAnHour(path, label, method, name) {
  await open(path);
  await button(label).click();
  await field('The pause ends').selectOption('In 1 hour');
  await api(method, { name, reason: 'under repair' });
  await confirm('Pause');
  await see(page.getByText(/was already paused until further notice, so it stays paused beyond .*: under repair/));
  assert.equal(await button('Undo').count(), 0);
}

async function schedule() {
  await create('report');
  await pauseForAnHour('schedules', 'Pause: report', 'PauseSchedule', 'report');
  assert.equal((await api('GetSchedule', { name: 'report' })).schedule.paused_until_ms, 0);
}

async function queue() {
  await api('SetQueue', { name: 'mail', settings: { max_running: 1 } });
  await pauseForAnHour('queues', 'Pause: mail', 'PauseQueue', 'mail');
  assert.equal((await api('GetQueue', { name: 'mail' })).queue.paused_until_ms, 0);
}

const pausedNames = async () => (await api('ListSchedules', { only_paused: true })).schedules.map((s) => s.spec.name);

async function forgotten() {
  const areas = page.getByRole('navigation', { name: 'Health' });
  await open('overview');
  await see(areas.getByText('1 schedule paused'));
  await api('SetDrain', { node_id: 1, on: true });
  await see(areas.getByText('1 node drained'));
  await api('SetDrain', { node_id: 1, on: false });
}

async function bulk() {
  const bar = page.getByRole('group', { name: 'Bulk actions' });
  for (const name of ['report-1', 'report-2']) await create(name);
  await open('schedules?find=report');
  await bar.getByRole('button', { name: 'Pause' }).click();
  await field('Reason').fill('database down');
  await confirm('Pause 2 schedules');
  await see(note('2 schedules paused'));
  await bar.getByRole('button', { name: 'Resume' }).click();
  await see(dialog.getByText(/Paused: database down\s+Not resumed now.*: report \(under repair\)/));
  await confirm('Resume 2 schedules');
  await see(note('2 schedules resumed'));
  assert.deepEqual(await pausedNames(), ['report']);
}

async function row() {
  await button(/^Resume: report$/).click();
  await see(dialog.getByText('Paused: under repair'));
  assert.deepEqual(await pausedNames(), ['report']);
  await confirm('Resume');
  await see(note('report was resumed'));
  assert.deepEqual(await pausedNames(), []);
}

async function blockedRun() {
  await create('export', { job: { shell: 'true', queue: 'mail' } });
  await api('TriggerSchedule', { name: 'export' });
  await open('schedules');
  await button('Run now: export').click();
  await confirm('Run');
  await see(note(/is unfinished; try again later\.?$/));
}

async function backlog() {
  await api('SubmitJobs', { jobs: Array(30).fill({ spec: { shell: 'true', queue: 'mail' } }) });
  await open('jobs?queue=mail');
  const { promise: isReleased, resolve: release } = Promise.withResolvers();
  await page.route('**/v1/Explain', (route) => isReleased.then(() => route.continue()));
  await page.getByRole('group', { name: 'Bulk actions' }).getByRole('button', { name: 'Cancel' }).click();
  await see(note('Checking what depends on 31 jobs'));
  release();
  await confirm('Cancel 31 jobs');
  await see(note('31 jobs cancelled'));
}

await runSteps(async () => {
  await step('the longer pause of a schedule stays', schedule);
  await step('the longer pause of a queue stays', queue);
  await step('the overview counts paused schedules and drained nodes', forgotten);
  await step('Resume of several schedules keeps a different pause', bulk);
  await step('Resume in a row shows the reason first', row);
  await step('a run behind a paused queue is rejected without terms of the API', blockedRun);
  await step('Cancel of a backlog says what it is waiting for', backlog);
});
