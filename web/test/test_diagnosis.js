/* How the dashboard presents problems.
 *
 * Goal: alarms and explanations offer the actions that the token allows, a silent node is reported, and lists and counts stay useful
 * with frequent schedules. Method: Chromium against the node at CHRONOS_ADDRESS. The test edits the node's responses to produce
 * alarms. Usage: tests/system/api/test_pages.py. */
import assert from 'node:assert/strict';
import { api, chronos } from './browser.js';
import { hostile } from './hostile.js';
import {
  accessible,
  button,
  confirm,
  create,
  dialog,
  field,
  heading,
  link,
  open,
  output,
  page,
  runSteps,
  see,
  step,
  text,
} from './page.js';

const why = page.getByRole('region', { name: 'Explanation' });
const submit = async (spec) => (await api('SubmitJob', { spec })).job_id;

/* Applies @change to each response of a method while @part runs. */
async function withEdited(method, change, part) {
  await page.route(`**/v1/${method}`, async (route) => {
    // Playwright keeps idle connections until the node closes them, so a request can meet one that is closing.
    const json = await (await route.fetch({ maxRetries: 1 })).json();
    change(json);
    await route.fulfill({ json });
  });
  await page.reload();
  await part();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
}

async function waitingJob() {
  await api('PauseQueue', { name: 'held' });
  await open(`jobs/${await submit({ shell: 'echo released', queue: 'held' })}`);
  await see(why.getByText('is waiting because queue held is paused'));
  assert.doesNotMatch(await why.textContent(), /chronos /);
  await accessible('a waiting job');
  await why.getByRole('button', { name: 'Resume queue' }).click();
  await confirm('Resume queue');
  await see(output.getByText('released'));

  await api('SetQueue', { name: 'narrow', settings: { max_running: 1 } });
  const running = await submit({ shell: 'sleep 600', queue: 'narrow' });
  await open(`jobs/${running}`);
  await see(text('No output yet'));
  assert.doesNotMatch(await page.locator('main').textContent(), /attempt 1 of|0 bytes/);
  await open(`jobs/${await submit({ noop: {}, queue: 'narrow' })}`);
  await why.getByRole('link', { name: 'Edit queue' }).click();
  assert.equal(await dialog.getByLabel('Max running', { exact: true }).inputValue(), '1');
  await confirm('Go back');
  await api('CancelJob', { job_id: running });
}

async function alarms() {
  const job = { kind: 'job', id: await submit({ noop: {}, require: 'missing' }), attempt: 0 };
  const action = (kind, words, more) => ({ kind: `ACTION_KIND_${kind}`, text: words, command: '', ...more });
  const alarm = (name, severity, kind, id, cause, more) => ({
    name,
    severity,
    subject: { kind, id },
    cause,
    related: [],
    actions: [],
    ...more,
  });
  const active_alarms = [
    alarm('no_worker', 'SEVERITY_WARNING', 'cluster', '', hostile[1], {
      related: [job],
      actions: [
        action('UNSPECIFIED', 'Start a worker'),
        action('CANCEL_JOB', 'Instead', { target: job, command: 'hidden command' }),
      ],
    }),
    alarm('disk_full', 'SEVERITY_CRITICAL', 'node', '1', 'no space', {
      actions: [action('OF_A_NEWER_NODE', 'To fix it', { command: 'chronos fix' })],
    }),
  ];
  await open('jobs');
  await withEdited(
    'GetClusterStatus',
    (s) => Object.assign(s, { active_alarms }),
    async () => {
      await text('Cluster alarm: Node 1: no space').getByRole('link', { name: 'Show all 2' }).click();
      await see(text('To fix it: chronos fix'));
      await see(text(hostile[1]));
      await see(text('Start a worker.'));
      await see(link(`job ${job.id}`));
      assert.equal(await text('hidden command').count(), 0);
      await accessible('alarms');
      await button(`Cancel job: ${job.id}`).click();
      await confirm('Cancel job');
      await see(text(`Job ${job.id} was cancelled`));
    },
  );
  await api('SetWorkPause', { on: true });
  await page.reload();
  await button('Resume all work').click();
  await confirm('Resume all work');
  await see(text('Healthy'));
  await link('Audit').click();
  await see(page.getByRole('cell', { name: 'Resume all work', exact: true }));
  await see(page.getByRole('cell', { name: 'Pause all work', exact: true }));
}

async function variables() {
  await create('broken', { job: { shell: 'echo "$0"\nexit 2', env: { PASSWORD: 'hunter2' } } });
  await chronos('job', 'logs', '--follow', (await api('TriggerSchedule', { name: 'broken' })).outcome.job_id);
  for (const path of ['schedules/broken', `jobs/${(await api('ListJobs', { schedule: 'broken' })).jobs[0].id}`]) {
    await open('nowhere');
    await see(heading('Page not found'));
    await open(path);
    await see(text('PASSWORD='));
    assert.doesNotMatch(await page.content(), /hunter2|x0a/);
    await button('Reveal values: Environment').click();
    await see(text('PASSWORD=hunter2'));
  }
}

async function layout() {
  await open('schedules');
  const row = page.getByRole('row', { name: 'broken' });
  await see(row.getByRole('cell', { name: 'any host', exact: true }));
  assert.ok((await row.locator('.at-cause').boundingBox()).width > 0.9 * (await row.boundingBox()).width);
  await page.setViewportSize({ width: 390, height: 800 });
  await open('schedules/broken');
  await see(why);
  assert.ok((await page.locator('.state-line').boundingBox()).y < (await button('Run now').boundingBox()).y);
  assert.equal(await button('Delete').count(), 0);
  await button('More').click();
  await see(button('Delete'));
  await page.setViewportSize({ width: 1440, height: 900 });
}

const fitsWindow = async () => assert.ok(await page.evaluate('document.documentElement.scrollWidth <= window.innerWidth'));

async function failedRequest() {
  const id = await submit({ name: 'webhook', shell: 'exit 1' });
  await chronos('job', 'logs', '--follow', id);
  const failure = {
    state: 'JOB_STATE_FAILED',
    failure_reason: 'FAILURE_REASON_ERROR',
    failure_message: 'HTTP 502: Bad_Gateway_from_the_upstream_server',
  };
  await page.setViewportSize({ width: 390, height: 800 });
  await open('jobs');
  await withEdited(
    'ListJobs',
    ({ jobs }) => jobs.forEach((job) => Object.assign(job, failure)),
    async () => {
      const row = page.getByRole('row', { name: 'webhook' });
      await see(row.getByText('HTTP 502'));
      const [name, reason] = [await row.locator('.name').boundingBox(), await row.getByText('HTTP 502').boundingBox()];
      assert.ok(name.width > 150 && reason.y >= name.y + name.height, JSON.stringify([name, reason]));
    },
  );
  await open(`jobs/${id}`);
  await withEdited(
    'GetJob',
    ({ job }) => Object.assign(job, failure),
    async () => {
      await see(page.locator('.state-line').getByText(', HTTP 502'));
      await fitsWindow();
    },
  );
  await page.setViewportSize({ width: 1440, height: 900 });
}

async function failedWorkflow() {
  const name = 'extract_customer_transactions_from_the_warehouse_partition_b';
  const steps = [
    { name: 'first', job: { noop: {} } },
    { name, after: ['first'], job: { shell: 'exit 1' } },
  ];
  await create('export', { job: undefined, steps });
  const { run_id } = (await api('TriggerSchedule', { name: 'export' })).outcome;
  await open('schedules/export');
  await see(why.getByText(`Run ${run_id} failed`));
  assert.equal(await why.getByRole('link', { name: 'Show output' }).count(), 0);
  assert.ok(await page.getByRole('rowheader', { name }).evaluate((th) => th.scrollWidth <= th.clientWidth));
  await see(page.locator('.history .legend').getByText('Reused'));
  await page.setViewportSize({ width: 390, height: 800 });
  await see(page.locator('.state-line').getByText(`in step ${name}`));
  await fitsWindow();
  await page.setViewportSize({ width: 1440, height: 900 });
}

async function heldSchedule() {
  await api('PauseQueue', { name: 'stopped' });
  await create('held', { job: { noop: {}, queue: 'stopped' } });
  const { job_id } = (await api('TriggerSchedule', { name: 'held' })).outcome;
  await open('schedules/held');
  await see(page.locator('.state-line').getByText('waiting'));
  await see(why.getByText(new RegExp(`^Job ${job_id} is waiting`)));
  await why.getByRole('button', { name: 'Resume queue' }).click();
  await confirm('Resume queue');
  await see(page.locator('.state-line').getByText('active'));
}

async function errors() {
  await open('jobs/nope');
  await see(text(/^Job id: is not a job id/));
  const problem = (detail, field) => (route) => route.fulfill({ status: 400, json: { detail, field } });
  for (const [detail, shown, field] of [
    ['name: is too long', /^Name: is too long$/, 'name'],
    ['name: there is no such schedule', /^There is no such schedule$/, 'name'],
    ['note: this names no field', /^note: this names no field$/],
    ['GetSchedule requires the admin role', /^This action requires the admin role$/],
  ]) {
    await page.route('**/v1/GetSchedule', problem(detail, field));
    await open('schedules/broken');
    await page.reload();
    await see(text(shown));
  }
  await page.unrouteAll({ behavior: 'ignoreErrors' });
}

async function silentNode() {
  await open('jobs');
  const other = (s) => s.nodes.push({ ...s.nodes[0], id: 2, client_address: 'chronos.test:7400' });
  await withEdited('GetClusterStatus', other, () => page.locator('#hosts option').first().waitFor({ state: 'attached' }));
  const held = [];
  await page.route('**/v1/*', (route) => held.push(route));
  await open('schedules/broken');
  await see(text('This node is not responding'));
  assert.equal(await link('node 2').getAttribute('href'), 'http://chronos.test:7400/#/schedules/broken');
  await page.route('**/v1/*', (route) => route.continue());
  await Promise.all(held.map((route) => route.continue()));
  await text('This node is not responding').waitFor({ state: 'detached' });
  await page.unrouteAll({ behavior: 'ignoreErrors' });
}

async function frequentSchedule() {
  await api('SubmitJobs', { jobs: Array.from({ length: 55 }, (_, i) => ({ spec: { noop: {}, name: `single-${i}` } })) });
  await create('ping', { cron: ['* * * * *'] });
  await api('PauseSchedule', { name: 'ping' });
  await api('BackfillSchedule', {
    name: 'ping',
    from_ms: Date.UTC(2024, 0, 1),
    until_ms: Date.UTC(2024, 0, 1, 1),
    ignore_overlap: true,
  });
  const rows = page.locator('tbody').getByRole('link', { name: 'ping' });
  await open('jobs');
  await see(link('single-54'));
  assert.equal(await rows.count(), 3);
  await button('Next').click();
  await see(link('single-0'));
  assert.equal(await rows.count(), 0);
  await link('List every job').click();
  await see(rows.nth(49));
  await open('jobs');
  await text('frequent schedules').getByRole('link', { name: 'ping' }).click();
  await see(rows.nth(49));
  assert.equal(await field('Schedule').inputValue(), 'ping');
}

/* A week has 96 intervals of 105 minutes. The first 1,000 ticks are marks, and the others are an estimate. */
async function timelineLoad() {
  await create('minutely', { cron: ['* * * * *'], start_ms: Date.UTC(2190, 0, 1) });
  await open('timeline?find=minutely&zoom=7d&at=2190-06-01T00:00:00Z');
  await see(text('Total load at most 105 runs in 1h45m'));
}

async function rights() {
  await api('PauseSchedule', { name: 'broken' });
  process.env.CHRONOS_TOKEN = (await chronos('auth', 'enable')).trim();
  const logIn = async (token) => {
    await field('Token').fill(token);
    await page.keyboard.press('Enter');
    await see(why.getByRole('link', { name: 'Show output' }));
    await see(button('Log out'));
  };
  await open('schedules/broken');
  // The rejection of a request that precedes the login arrives after it.
  const rejected = new Promise((resolve) => {
    void page.route('**/v1/GetCaller', async (route) => resolve([route, await route.fetch({ maxRetries: 1 })]), { times: 1 });
  });
  await page.reload();
  const [late, response] = await rejected;
  await logIn((await chronos('token', 'create', 'eve', '--role', 'viewer')).trim());
  await Promise.all([page.waitForEvent('requestfinished', (r) => r === late.request()), late.fulfill({ response })]);
  await see(text('PASSWORD=(hidden)'));
  assert.equal(await button(/Resume|Reveal/).count(), 0);
  await button('Log out').click();
  await logIn(process.env.CHRONOS_TOKEN);
  await why.getByRole('button', { name: 'Resume schedule' }).click();
  await see(text('broken was resumed'));
  await open('cluster/audit');
  await see(page.getByRole('cell', { name: 'Enable authentication', exact: true }));
}

await runSteps(async () => {
  await step('the explanation of a waiting job offers its remedy', waitingJob);
  await step('alarms have links and buttons, and the audit trail has labels', alarms);
  await step('variables are revealed on request', variables);
  await step('a cause spans its row, and a phone shows the state first', layout);
  await step('the error of a request is the cause, and has its own row on a phone', failedRequest);
  await step('a failed workflow names its run, and long step names fit', failedWorkflow);
  await step('a schedule in a paused queue offers to resume it', heldSchedule);
  await step('errors name no methods or fields', errors);
  await step('a silent node is reported with links to the others', silentNode);
  await step('a frequent schedule does not fill the list of jobs', frequentSchedule);
  await step('the timeline counts each run once', timelineLoad);
  await step('suggested actions depend on the role', rights);
});
