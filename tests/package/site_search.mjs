// Searches the site in Chromium and follows a result, for test_site.sh. Usage: node site_search.mjs DIRECTORY
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { openBrowser } from '../../web/test/browser.js';

const server = spawn('python3', ['-u', '-m', 'http.server', '--bind', '127.0.0.1', '--directory', process.argv[2], '0'], {
  stdio: ['ignore', 'pipe', 'ignore'],
});
process.on('exit', () => server.kill());
const [greeting] = await once(createInterface(server.stdout), 'line');
const origin = `http://127.0.0.1:${greeting.match(/port (\d+)/)[1]}`;

const browser = await openBrowser();
const page = await browser.newPage();
page.setDefaultTimeout(300_000);
const problems = [];
page.on('pageerror', (error) => problems.push(error.message));
page.on('request', (request) => request.url().startsWith(origin) || problems.push(`loads ${request.url()}`));
page.on('response', (response) => response.status() < 400 || problems.push(`lacks ${response.url()}`));

await page.goto(`${origin}/guide/jobs.html`);
await page.fill('input[name=q]', 'verifying a download');
await page.keyboard.press('Enter');
await page.click('#mkdocs-search-results a[href$="operations/install.html#verifying-a-download"]');
assert.equal(await page.textContent(':target'), 'Verifying a download');
await page.waitForLoadState();
assert.deepEqual(problems, []);
await browser.close();
server.kill();
