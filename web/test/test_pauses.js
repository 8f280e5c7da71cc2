/* A timed pause that meets a longer one.
 *
 * Goal: the longer pause stays, the page names it, and there is no button that would undo it. Method: Chromium against the node at
 * CHRONOS_ADDRESS. Another user pauses the object while the dialog is open. Usage:
 * tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api } from './browser.js';
import { button, confirm, create, field, open, page, runSteps, see, step } from './page.js';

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

await runSteps(async () => {
  await step('the longer pause of a schedule stays', schedule);
  await step('the longer pause of a queue stays', queue);
});
