// An application of the test aging: it runs a worker, and submits a job for each line of its input.
// Its argument is the path of the SDK's module.
import { appendFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

const { App } = await import(process.argv[2]);
const app = new App('mailer');
const record = app.task('record', { queue: 'mail' }, ({ ledger, entry }) => appendFileSync(ledger, `${entry}\n`));

createInterface({ input: process.stdin }).on('line', (line) => {
  const [ledger, entry] = line.split(' ');
  record.submit({ ledger, entry }).catch((error) => console.log(`cannot submit: ${error.message}`));
});
await app.run();
process.stdin.destroy();
