/* Uses the dashboard through reverse proxies: logs in, follows and downloads the output of a job, cancels the job and logs out.
 *
 * Usage: node test_proxy.js DIRECTORY URL..., as started by tests/system/api/test_proxies.py. The proxy with the http:// URL
 * interrupts idle streams, and rejects them with status 503 while DIRECTORY/unavailable exists. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { chronos, openBrowser, patience } from './browser.js';

const [directory, ...urls] = process.argv.slice(2);
const gate = join(directory, 'gate');
const unavailable = join(directory, 'unavailable');

async function use(page, url) {
  const isFaulty = url.startsWith('http:');
  const output = page.getByRole('region', { name: 'Output of job' });
  const script = 'echo first; until [ -e "$0" ]; do sleep 0.1; done; echo second; sleep 600';
  rmSync(gate, { force: true });
  const job = (await chronos('job', 'submit', '--', 'sh', '-c', script, gate)).trim();

  await page.goto(`${url}#/jobs/${job}`);
  await page.getByLabel('Token', { exact: true }).fill(process.env.CHRONOS_TOKEN);
  await page.keyboard.press('Enter');
  await output.getByText('first').waitFor();
  const session = (await page.context().cookies()).find((cookie) => cookie.name.startsWith('chronos_session'));
  assert.deepEqual([session.path, session.secure], isFaulty ? ['/', false] : ['/chronos/', true]);

  if (isFaulty) {
    writeFileSync(unavailable, '');
    await page.waitForResponse((response) => response.status() === 503);
    await page.getByText('reconnecting').waitFor();
    rmSync(unavailable);
  }
  writeFileSync(gate, '');
  await output.getByText('second').waitFor();
  assert.equal(await output.textContent(), 'first\nsecond\n');

  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'Download' }).click()]);
  assert.equal(readFileSync(await download.path(), 'utf8'), 'first\nsecond\n');

  await page.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('button', { name: 'Cancel job' }).click();
  await page.getByRole('status').getByText('cancelled').first().waitFor();
  if (isFaulty) {
    // A proxy that takes 3 s to fail must not delay the next try by 30 s.
    const failSlowly = (route) => sleep(3000).then(() => route.fulfill({ status: 502, body: '' }));
    await page.goto('about:blank');
    await page.route('**/v1/GetJob', failSlowly, { times: 1 });
    await page.goto(`${url}#/jobs/${job}`);
    await page.getByText('The proxy cannot reach a node').waitFor();
    await page.getByText('The proxy cannot reach a node').waitFor({ state: 'hidden' });
  }
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByRole('heading', { name: 'Log in' }).waitFor();
  await page.reload();
  await page.getByRole('heading', { name: 'Log in' }).waitFor();
}

const browser = await openBrowser();
for (const url of urls) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, httpCredentials: { username: 'alice', password: 'secret' } });
  await context.addCookies([{ name: 'theme', value: 'dark', url: new URL(url).origin }]);
  const page = await context.newPage();
  page.setDefaultTimeout(20000 * patience());
  try {
    await use(page, url);
    console.log(`ok      ${url}`);
  } catch (error) {
    console.log(`FAILED  ${url}: ${error.stack}\n${await page.locator('body').innerText()}`);
    process.exitCode = 1;
  }
  await context.close();
}
await browser.close();
