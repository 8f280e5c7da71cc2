/* Makes the picture of the README: the front page with the data of demo.js.
 *
 *     CHRONOS_BIN=$PWD/build/release/chronos tools/with_cluster.sh build/release/chronos \
 *         node web/test/picture.js docs/dashboard.png
 */
import { statSync } from 'node:fs';
import { address, openBrowser } from './browser.js';
import './demo.js';

const LIMIT = 150 * 1024;
const file = process.argv[2];

const browser = await openBrowser();
const page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
await page.goto(address());
await page.locator('tbody tr').nth(8).waitFor();
await page.getByRole('link', { name: '2 failing' }).waitFor();
await page.screenshot({ path: file });
await browser.close();
if (statSync(file).size > LIMIT) throw new Error(`${file} is larger than ${LIMIT} bytes`);
