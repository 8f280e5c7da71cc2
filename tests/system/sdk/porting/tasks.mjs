// The TypeScript tasks of test_porting.py. tasks.py has the same ones.
import assert from 'node:assert/strict';
import { App } from 'chronos-tasks';

const app = new App('typescript');
const tasks = Object.fromEntries(Object.entries({
  retried: { retry: { times: 2, jitter: 0.25 } }, long: { runTimeoutMs: -1 }, complete: { retry: 1, runTimeoutMs: 900_000 },
  unchecked: { retry: 1, checkPolicy: false }, confirmed: { retryOn: RangeError, retry: 0 },
  filtered: { retryOn: RangeError, retry: 1 },
}).map(([name, options]) => [name, app.task(name, options, () => null)]));
for (const [name, cron, dayMatch] of [['both', '0 9 1-7 * tue', 'and'],
  ['chosen', '0 9 1-7 * tue', 'or'], ['stepped', '0 9 */2 * tue', 'and'],
  ['plain', ['0 9 */2 * *', '0 9 */1 * tue', '0 9 1 * ?', '0 0 9 * 1 tue']]]) {
  app.schedule(name, cron, tasks.confirmed.request(), { dayMatch });
}

const IDLE = /idle has retryOn but no retry policy.*retry: 3/;
assert.throws(() => app.task('idle', { retryOn: RangeError, cron: '@daily' }, () => null), IDLE);
assert.throws(() => new App('other', { defaults: { retryOn: RangeError } }).task('idle', () => null), IDLE);
new App('other', { defaults: { retryOn: RangeError } }).task('own', { retry: 1 }, () => null);
new App('other', { defaults: { retry: 1 } }).task('inherited', { retryOn: RangeError }, () => null);

const BOTH_DAYS = /only if both the day.*dayMatch: 'and'/;
for (const [cron, dayMatch] of [['0 9 */2 * tue'], ['0 9 */2 * tue', 'or'], [['@daily', '0 0 9 1-7 * */2']], ['0 9 */2 * */2']]) {
  assert.throws(() => app.schedule('ambiguous', cron, tasks.confirmed.request(), { dayMatch }), BOTH_DAYS);
  await assert.rejects(app.client.schedule('ambiguous', cron, tasks.confirmed.request(), { dayMatch }), BOTH_DAYS);
}
assert.throws(() => app.task('ambiguous', { cron: '0 9 */2 * tue' }, () => null), BOTH_DAYS);
const EITHER_DAY = /if either the day.*dayMatch: 'and'.*'or'/;
for (const cron of ['0 9 1-7 * tue', ['@daily', '0 0 9 1-7 * tue']]) {
  assert.throws(() => app.schedule('either', cron, tasks.confirmed.request()), EITHER_DAY);
  await assert.rejects(app.client.schedule('either', cron, tasks.confirmed.request()), EITHER_DAY);
}

async function count(task) {
  let found = 0;
  for await (const _ of app.client.jobs({ task })) found++;
  return found;
}

await app.syncSchedules();
for (const name of ['complete', 'retried']) await tasks[name].submit();
for (const jitter of [0, 1.5, NaN]) await assert.rejects(tasks.retried.submit(null, { retry: { jitter } }), /retry\.jitter|jitter must/);
await assert.rejects(count('complete'), /would omit the jobs of this app/);
console.log('rejected', await count(tasks.complete.name));
await app.run();
