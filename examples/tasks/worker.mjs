// A worker with two tasks. In this directory of a checkout, install the SDK, start the worker, and submit a job:
//
//     npm install
//     node worker.mjs
//     chronos job submit --task add --input '{"a":1,"b":2}' --wait
//
// CHRONOS_ADDRESS and CHRONOS_TOKEN select the cluster.
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Final } from 'chronos-tasks';

const app = new App({ namespaced: false }); // Without a namespace, the tasks keep their plain names.

app.task('add', ({ a, b }) => a + b);

// Counts one number each second, and reports its progress.
app.task('count', async ({ to }, { progress, signal }) => {
  if (to < 0) throw new Final('cannot count to a negative number');
  for (let number = 0; number < to; number++) {
    progress(number / to, `at ${number}`);
    await sleep(1000, undefined, { signal });
  }
  return to;
});

await app.run();
