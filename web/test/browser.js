/* Starts a browser for the tests and the picture of the dashboard, and runs CLI commands and API calls. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { chromium, firefox } from 'playwright-core';

const run = promisify(execFile);

function browserPath(names) {
  const folders = (process.env.PATH ?? '').split(delimiter);
  const found = names.flatMap((name) => folders.map((folder) => join(folder, name))).find((path) => existsSync(path));
  if (!found) throw new Error(`none of these is installed: ${names.join(', ')}`);
  return found;
}

/* It knows no host but this one. Chromium refuses to start as root with its sandbox, and in CI the tests are root:
 * only then it is off. */
const openChromium = () =>
  chromium.launch({
    executablePath: browserPath(['chromium', 'chromium-browser', 'google-chrome']),
    chromiumSandbox: process.getuid() !== 0,
    args: ['--host-resolver-rules=MAP chronos.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });

/* This channel drives an unmodified Firefox. The preference keeps it from looking up other hosts. Playwright 1.65 and later
 * send the command emulation.setMediaFeaturesOverride, which Firefox ESR does not have. */
const openFirefox = () =>
  firefox.launch({
    channel: 'moz-firefox',
    executablePath: browserPath(['firefox-esr', 'firefox']),
    firefoxUserPrefs: { 'network.dns.disabled': true },
  });

export const openBrowser = process.env.DASHBOARD_BROWSER === 'firefox' ? openFirefox : openChromium;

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
