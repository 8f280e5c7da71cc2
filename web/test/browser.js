/* Chromium for the tests of the dashboard and for its picture, and the command line beside it. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { chromium } from 'playwright-core';

const run = promisify(execFile);

function browserPath() {
  const names = ['chromium', 'chromium-browser', 'google-chrome'];
  const folders = (process.env.PATH ?? '').split(delimiter);
  const found = names.flatMap((name) => folders.map((folder) => join(folder, name))).find((path) => existsSync(path));
  if (!found) throw new Error(`none of these is installed: ${names.join(', ')}`);
  return found;
}

/* It knows no host but this one. Chromium refuses to start as root with its sandbox, and in CI the tests are root:
 * only then it is off. */
export const openBrowser = () =>
  chromium.launch({
    executablePath: browserPath(),
    chromiumSandbox: process.getuid() !== 0,
    args: ['--host-resolver-rules=MAP chronos.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });

/* `chronos ARGUMENTS` against CHRONOS_ADDRESS; what it prints. */
export async function chronos(...args) {
  const { stdout } = await run(process.env.CHRONOS_BIN, args, { timeout: 30000 });
  return stdout;
}

/* Of the first node: each serves the same pages. */
export const address = () => `http://${process.env.CHRONOS_ADDRESS.split(',')[0]}`;

/* Calls a method of the JSON API, and throws if it fails. */
export async function api(method, request = {}) {
  const token = process.env.CHRONOS_TOKEN;
  const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) };
  const response = await fetch(`${address()}/v1/${method}`, { method: 'POST', headers, body: JSON.stringify(request) });
  if (!response.ok) throw new Error(`${method}: ${await response.text()}`);
  return response.json();
}
