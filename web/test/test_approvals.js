/* Approval steps, the timeline of a run, and the last completed tick.
 *
 * Goal: an approver finds an approval, sees what it is about, and decides it, also on a phone and with a narrow scope. Other users
 * learn why they cannot decide. The editor keeps an approval step. Method: Chromium against the node at CHRONOS_ADDRESS, with real
 * jobs. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { api, chronos, until } from './browser.js';
import { hostile } from './hostile.js';
import {
  button,
  confirm,
  create,
  dialog,
  directory,
  expectErrors,
  field,
  heading,
  inspect,
  link,
  open,
  page,
  runSteps,
  see,
  seeError,
  specOf,
  step,
  text,
} from './page.js';

const card = (run, name = 'sign-off') => page.getByRole('region', { name: `Approval ${name} of run ${run}` });
const timeline = page.getByRole('region', { name: 'Timeline' });
const row = (name) => timeline.getByRole('listitem').filter({ has: page.getByRole('button', { name, exact: true }) });
const bars = (name) =>
  row(name)
    .locator('i:not(.wait, .cut)')
    .evaluateAll((all) => all.map((e) => e.className));
const workflow = (name, steps) => create(name, { cron: ['@manual'], overlap: 'OVERLAP_POLICY_ALLOW', job: undefined, steps });
const runOf = async (id) => (await api('GetRun', { id })).run;
const finished = (id) => until(async () => (await runOf(id)).ended_at_ms > 0 && runOf(id));
const returning = (json) => ({ shell: `echo built; echo '${json}' >"$CHRONOS_RESULT"` });
const approval = { prompt: 'Publish the revenue report to all customers?', timeout_ms: 3 * 86400000 };
const tokens = {};

/* Starts a run, and returns its id when it has an open approval. */
async function opened(name) {
  const { run_id } = (await api('TriggerSchedule', { name })).outcome;
  await until(async () => (await runOf(run_id)).steps.some((s) => s.approval?.state === 'APPROVAL_STATE_OPEN'));
  return run_id;
}

/* Opens a page without a session, as a link in a notification does, and logs in there. */
async function logIn(name, path) {
  await page.context().clearCookies();
  await page.goto('about:blank');
  await open(path);
  await field('Token').fill(tokens[name]);
  await button('Log in').click();
  await see(text('Log out'));
}

async function find() {
  await open('approvals');
  await see(text('No approval is open'));
  await workflow('report', [
    { name: 'build', job: returning('{"rows": 48210, "total": 1032.50, "id": 9007199254740993}') },
    { name: 'check', job: { shell: 'echo checked' } },
    { name: 'sign-off', after: ['build', 'check'], job: { approval, queue: 'finance' } },
    { name: 'publish', after: ['sign-off'], job: { shell: 'cat "$CHRONOS_INPUTS"' } },
    { name: 'alert', after: ['sign-off'], when: 'DEPENDENCY_RULE_ANY_FAILED', job: { shell: 'echo alert' } },
  ]);
  const runs = [await opened('report'), await opened('report')];
  await open('overview');
  await see(page.getByRole('region', { name: 'Awaiting approval' }).getByText(approval.prompt));
  await see(text('No alarms, but 2 open approvals'));
  await inspect('approvals-overview');
  await link('All approvals').click();
  for (const run of runs) await see(card(run).getByText('"id": 9007199254740993'));
  await see(card(runs[0]).getByText('The step completed without a result.'));
  await inspect('approvals-list');
  await page.setViewportSize({ width: 390, height: 800 });
  const navigation = page.getByRole('navigation', { name: 'Pages' });
  assert.ok(await navigation.evaluate((e) => e.scrollWidth <= e.clientWidth), 'the navigation fits a phone');
  await page.setViewportSize({ width: 1440, height: 900 });
  await open(`jobs/${(await runOf(runs[0])).steps[2].job_id}`);
  await see(card(runs[0]).getByRole('button', { name: 'Approve' }));
  await inspect('approval-job');
  await link('Review approval').click();
  await see(text('waiting for the approval of sign-off'));
  await see(row('sign-off').getByText('Awaiting approval for'));
  await inspect('approval-open');

  const { run_id } = (await api('TriggerSchedule', { name: 'report', env: { AMOUNT: '99999' } })).outcome;
  await open('approvals');
  await see(card(run_id).getByText('AMOUNT=••••••'));
  await card(run_id).getByRole('button', { name: 'Reveal values' }).click();
  await see(card(run_id).getByText('AMOUNT=99999'));
  await api('CancelRun', { id: run_id });
  return runs;
}

async function withoutRight(run) {
  await logIn('viewer', `runs/${run}`);
  await see(card(run).getByText('you lack the right "approve"'));
  for (const name of ['Approve', 'Reject']) assert.ok(await card(run).getByRole('button', { name }).isDisabled());
  await inspect('approval-no-right');
}

async function approveOnPhone(run) {
  await page.setViewportSize({ width: 390, height: 800 });
  await logIn('ann', `runs/${run}`);
  await see(card(run).getByText('"rows": 48210'));
  await card(run).getByRole('button', { name: 'Approve' }).click();
  await field('Reason').fill('The totals match the ledger');
  await field('Value (JSON)').fill('{channel: web}');
  await confirm('Approve');
  await seeError('Value (JSON)', 'Enter a JSON value');
  await field('Value (JSON)').fill('{"limit": 9007199254740993}');
  await inspect('approval-dialog');
  await confirm('Approve');
  await see(card(run).getByText(/Approved by ann at \d{4}/));
  await see(card(run).getByText('The totals match the ledger'));
  await see(card(run).getByText('"limit": 9007199254740993'));
  assert.match(
    await chronos('job', 'logs', (await finished(run)).steps[3].job_id),
    /"approver": ?"ann".*"limit": ?9007199254740993/,
  );
  await see(row('publish').getByText('Completed: ran'));
  assert.deepEqual([await bars('sign-off'), await bars('alert')], [['asked'], []]);
  await inspect('approval-approved');
}

async function comeSecond(run) {
  await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Approvals' }).click();
  await card(run).getByRole('button', { name: 'Approve' }).click();
  await api('RejectStep', { id: run, reason: 'Too few rows' }, tokens.bob);
  await card(run).waitFor({ state: 'detached' });
  await confirm('Approve');
  await see(dialog.getByRole('alert').getByText(/not recorded.*rejected by bob/));
  await inspect('approval-second');
  await confirm('Go back');
  await open(`runs/${run}`);
  await see(card(run).getByText('Rejected by bob'));
  await see(card(run).getByText('Too few rows'));
  assert.equal(await card(run).getByRole('button').count(), 0);
  await inspect('approval-rejected');
}

async function narrowScope() {
  expectErrors((message) => /status of 40[34]/.test(message.text()));
  await workflow('payment', [
    { name: 'fetch', job: { shell: 'echo no route to the bank; exit 3' } },
    ...['first', 'second'].map((name) => ({
      name,
      after: ['fetch'],
      when: 'DEPENDENCY_RULE_ALL_DONE',
      job: { approval: {}, queue: 'finance' },
    })),
  ]);
  const [single, double] = [await opened('report'), await opened('payment')];
  await logIn('finance', `runs/${single}`);
  await see(card(single).getByText('"rows": 48210'));
  await see(text('The other steps of this run are outside your scope'));
  await see(card(single).getByText('The workflow is outside your scope'));
  await inspect('approval-scoped');
  await open(`runs/${double}`);
  await see(card(double, 'first').getByText('no route to the bank'));
  await card(double, 'first').getByRole('button', { name: 'Reject' }).click();
  await field('Reason').fill('No statement');
  await confirm('Reject');
  await see(card(double, 'first').getByText('Rejected by finance'));
  await see(card(double, 'second').getByText('Awaiting approval'));
  assert.equal((await runOf(double)).steps[1].approval.reason, 'No statement');
  await open('runs/j5zzzzz');
  await see(text('Not found'));
  for (const id of [single, double]) await api('CancelRun', { id });
  await logIn('admin', 'overview');
}

async function warnings() {
  const steps = [
    { name: 'build', job: { shell: 'seq 60' } },
    { name: 'sign-off', after: ['build'], job: { approval: { prompt: 'Deploy?' }, queue: 'finance' } },
    { name: 'deploy', after: ['sign-off'], job: { noop: {} } },
  ];
  await workflow('release', steps);
  const [run, newer, newest] = [await opened('release'), await opened('release'), await opened('release')];
  await api('RejectStep', { id: newest, reason: 'The build is too slow' }, tokens.bob);
  await api('ApproveStep', { id: newer }, tokens.ann);
  await open('overview');
  await see(page.getByRole('region', { name: 'Awaiting approval' }).getByText('2 warnings'));
  await inspect('approval-warnings-overview', false);
  await open(`runs/${run}`);
  const shown = card(run).getByRole('list', { name: 'Warnings' });
  await see(shown.getByText(`Run ${newer} is newer, and its step sign-off was approved by ann`));
  await see(shown.getByText('was rejected by bob (The build is too slow)'));
  const panel = page.getByRole('region', { name: 'Selected step' });
  await see(panel.getByRole('heading', { name: 'Step sign-off' }));
  await inspect('approval-warnings');
  const graph = page.getByRole('group', { name: 'Steps', exact: true });
  await graph.getByRole('button', { name: /^build/ }).click();
  await see(panel.getByText('171 bytes'));
  const [above, below] = [await graph.boundingBox(), await panel.boundingBox()];
  assert.ok(Math.abs(below.y - above.y - above.height) < 40, 'the output follows a low graph without a gap');
  await inspect('approval-output', false);

  await api('PauseSchedule', { name: 'release' });
  await see(card(run).getByText("You cannot approve: the step's workflow is paused"));
  assert.ok(await card(run).getByRole('button', { name: 'Approve' }).isDisabled());
  await inspect('approval-pause', false);
  await api('ResumeSchedule', { name: 'release' });
  await card(run).getByRole('button', { name: 'Approve' }).click();
  await see(dialog.getByText(`Run ${newer} is newer`));
  await inspect('approval-warnings-dialog');
  await confirm('Approve');
  await see(card(run).getByText('Approved by admin'));
}

async function replacedAndAcknowledged() {
  const steps = [
    { name: 'sign-off', job: { approval: {} } },
    { name: 'deploy', after: ['sign-off'], job: { noop: {} } },
  ];
  await create('latest', { cron: ['@manual'], overlap: 'OVERLAP_POLICY_REPLACE_WAITING', job: undefined, steps });
  const [replaced, run] = [await opened('latest'), await opened('latest')];
  await open(`runs/${replaced}`);
  await see(card(replaced).getByText('Cancelled'));
  await see(card(replaced).getByText(`Run ${run} is newer`));
  await inspect('approval-replaced', false);
  await api('RejectStep', { id: run });
  await finished(run);
  await open('schedules/latest');
  await see(button('Acknowledge failure'));
  await inspect('acknowledge', false);
  await button('Acknowledge failure').click();
  await confirm('Acknowledge');
  await see(text('The failure of latest was acknowledged'));
  assert.equal((await api('GetSchedule', { name: 'latest' })).schedule.consecutive_failures, 0);
}

async function hostileTexts() {
  const words = hostile.slice(0, 8).join(' ');
  await workflow('hostile', [
    { name: 'make', job: { shell: 'printf %s "$TEXT" >"$CHRONOS_RESULT"', env: { TEXT: JSON.stringify(hostile) } } },
    { name: 'sign-off', after: ['make'], job: { approval: { prompt: words } } },
  ]);
  const run = await opened('hostile');
  await open(`runs/${run}`);
  await see(card(run).getByText(hostile[2]).nth(1));
  await card(run).getByRole('button', { name: 'Approve' }).click();
  await field('Reason').fill(words);
  await field('Value (JSON)').fill(JSON.stringify(words));
  await confirm('Approve');
  await see(card(run).getByRole('definition').getByText(words, { exact: true }));
  await inspect('approval-hostile', false);
}

async function edit() {
  const before = await specOf('report');
  const save = async (label) => {
    await button('Review and save').click();
    await confirm(label);
  };
  await open('schedules/report/copy');
  await button('YAML').click();
  const source = page.getByLabel('Definition in YAML');
  const yaml = await source.inputValue();
  assert.match(yaml, /^ {8}approval:\n( {10}.*\n)* {10}timeout: 3d$/m);
  await source.fill(`${yaml}\n`);
  await save('Create');
  await see(heading('report-copy'));
  assert.deepEqual((await specOf('report-copy')).steps, before.steps);
  // The CLI must read the same text in the same way.
  const file = join(directory, 'report.yaml');
  writeFileSync(file, yaml.replace('report-copy', 'report-file'));
  await chronos('schedule', 'apply', '-f', file, '--source', 'copies');
  assert.deepEqual((await specOf('report-file')).steps, before.steps);

  await open('schedules/report/edit');
  const select = (name) => page.getByRole('group', { name: 'Steps', exact: true }).getByRole('button', { name }).click();
  await select(/^sign-off/);
  await field('Prompt').fill('Publish?');
  await inspect('approval-editor');
  await select(/^check/);
  await field('Job type').selectOption('approval');
  await field('Expires after').fill('31d');
  await button('Review and save').click();
  await seeError('Expires after', /30/);
  await field('Expires after').fill('');
  await save('Save');
  await see(heading('report'));
  const { steps } = await specOf('report');
  assert.deepEqual(steps[2].job, { ...before.steps[2].job, approval: { ...before.steps[2].job.approval, prompt: 'Publish?' } });
  assert.ok(steps[1].job.approval);
  await page.locator('#step-sign-off summary').click();
  await inspect('approval-definition');
  for (const path of ['new', 'submit']) {
    await open(path);
    await see(heading(path === 'new' ? 'New schedule' : /Submit/));
    assert.ok(!(await field('Job type').getByRole('option').allTextContents()).includes('approval'), path);
  }
}

async function secondPerson() {
  await workflow('wire', [{ name: 'sign-off', job: { approval } }]);
  await open('schedules/wire/edit');
  await page
    .getByRole('group', { name: 'Steps', exact: true })
    .getByRole('button', { name: /^sign-off/ })
    .click();
  await field('Require a second person').check();
  await field('On rejection').selectOption('skip');
  await inspect('approval-controls');
  await button('Review and save').click();
  await confirm('Save');
  await see(heading('wire'));
  const saved = (await specOf('wire')).steps[0].job.approval;
  assert.deepEqual([saved.second_person, saved.on_reject], [true, 'REJECT_POLICY_SKIP']);
  const run = await opened('wire');
  await open(`runs/${run}`);
  await see(card(run).getByText(/you started or reran this run/));
  assert.ok(
    await card(run)
      .getByRole('button', { name: /^Approve/ })
      .isDisabled(),
  );
  await inspect('approval-own-run');
  await card(run)
    .getByRole('button', { name: /^Reject/ })
    .click();
  await see(text(/ends without a failure/));
  await confirm('Reject');
  assert.equal((await finished(run)).state, 'JOB_STATE_CANCELLED');
}

async function attempts() {
  await workflow('nightly', [
    { name: 'extract', job: { shell: 'sleep 0.3' } },
    { name: 'load', after: ['extract'], job: { shell: 'sleep 0.2; [ $CHRONOS_ATTEMPT = 3 ]', retry: { times: 2, delay_ms: 200 } } },
    { name: 'index', after: ['extract'], job: { shell: 'sleep 0.4; false', retry: { times: 1, delay_ms: 3600000 } } },
    { name: 'sign-off', after: ['load'], job: { approval: { timeout_ms: 1000 } } },
    { name: 'archive', after: ['extract'], job: { task: { name: 'nobody-runs-this' } } },
    { name: 'publish', after: ['index', 'archive'], job: { noop: {} } },
  ]);
  const { run_id } = (await api('TriggerSchedule', { name: 'nightly' })).outcome;
  await open(`runs/${run_id}`);
  await see(row('load').getByText('Completed: 3 attempts'));
  await see(row('sign-off').getByText('Expired after'));
  await see(row('archive').getByText('waited'));
  await until(async () => (await bars('load')).length === 3 && (await bars('index')).join() === 'bad');
  assert.deepEqual([await bars('load'), await bars('archive'), await bars('publish')], [['bad', 'bad', 'ok'], [], []]);
  // Without running steps, the wait soon exceeds the working time.
  await see(timeline.getByText('Idle time, shortened'));
  const boxes = await row('load')
    .locator('i.bad, i.ok')
    .evaluateAll((all) => all.map((e) => e.getBoundingClientRect().toJSON()));
  assert.ok(
    boxes.every((box, i) => box.width > 10 && (i === 0 || box.left > boxes[i - 1].right)),
    JSON.stringify(boxes),
  );
  await row('index').getByRole('button').click();
  await see(page.getByRole('heading', { name: 'Step index' }));
  await inspect('timeline');
  await api('CancelRun', { id: run_id });
}

async function manySteps() {
  const name = (i) => (i === 7 ? 'x'.repeat(64) : `part-${i}`);
  await workflow(
    'large',
    Array.from({ length: 100 }, (_, i) => ({ name: name(i), after: i < 4 ? [] : [name(i - 4)], job: { noop: {} } })),
  );
  const run = await finished((await api('TriggerSchedule', { name: 'large' })).outcome.run_id);
  await open(`runs/${run.id}`);
  await see(row('part-99').getByText('Completed'));
  assert.equal(await timeline.locator('.track i.ok').count(), 100);
  await inspect('timeline-large', false);
}

async function lastCompletedTick() {
  await create('hourly', { cron: ['@every 1s'] });
  const job = await until(async () => (await api('ListJobs', { schedule: 'hourly' })).jobs.find((j) => j.last_completed_tick_ms));
  await api('PauseSchedule', { name: 'hourly' });
  await open(`jobs/${job.id}`);
  const time = page.locator('.facts div', { hasText: 'Last completed tick' }).locator('time');
  assert.equal(await time.getAttribute('datetime'), new Date(job.last_completed_tick_ms).toISOString());
  await inspect('last-completed-tick', false);
  await open('schedules/hourly');
  await see(page.getByRole('heading', { name: 'hourly' }));
  await see(time);
}

await runSteps(async () => {
  process.env.CHRONOS_TOKEN = tokens.admin = (await chronos('auth', 'enable')).trim();
  const rights = ['EXTRA_RIGHT_APPROVE'];
  for (const [name, grant] of Object.entries({
    viewer: {},
    ann: { rights },
    bob: { rights },
    finance: { rights, queues: ['finance'] },
  }))
    tokens[name] = (await api('CreateToken', { name, role: 'ROLE_VIEWER', ...grant })).token;
  await logIn('admin', 'overview');
  let runs;
  await step('open approvals appear with their upstream results', async () => (runs = await find()));
  await step('a user without the right learns why the buttons are disabled', () => withoutRight(runs[0]));
  await step('the link of a notification leads through the login to a decision on a phone', () => approveOnPhone(runs[0]));
  await step('the second decider learns of the first', () => comeSecond(runs[1]));
  await step('an approver whose scope lacks the other steps can decide', narrowScope);
  await step('the approver is warned of newer runs, and cannot approve during a pause', warnings);
  await step('a run is replaced, and a failure is acknowledged', replacedAndAcknowledged);
  await step("users' text stays text", hostileTexts);
  await step('the editor keeps, changes and adds approval steps', edit);
  await step('the editor sets the controls, and a starter can only reject', secondPerson);
  await step('the timeline shows attempts and waits', attempts);
  await step('the timeline shows 100 steps', manySteps);
  await step("a job's page shows the last completed tick", lastCompletedTick);
});
