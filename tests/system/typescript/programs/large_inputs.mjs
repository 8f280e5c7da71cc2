// The application of test_large_inputs.py.
//
//     large_inputs.mjs FILE   runs a job for each case in the file, and prints the numbers of those that arrived changed
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { App } from 'chronos-tasks';

const cases = JSON.parse(readFileSync(process.argv[2], 'utf8'));
const app = new App({ namespaced: false });
const compare = app.task('compare', ({ n, value }) => isDeepStrictEqual(value, cases[n].value));
const requests = cases.map(({ value, labels }, n) => compare.request({ n, value }, { labels }));

// Concurrent calls compete for the buffer of their thread.
const half = requests.length >> 1;
const jobs = (await Promise.all([requests.slice(0, half), requests.slice(half)].map((part) => app.client.submitMany(part)))).flat();
const worker = app.start({ concurrency: 50 });
const results = await Promise.all(jobs.map((job) => job.result()));
console.log(JSON.stringify(results.flatMap((isEqual, n) => (isEqual === true ? [] : [n]))));
await worker.stop();
