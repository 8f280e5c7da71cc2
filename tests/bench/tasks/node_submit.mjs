// Submits one job for each line of its input, for tests/bench/failover.py, and prints "ok" or the error.
//
//     node_submit.mjs ADDRESSES
import { createInterface } from 'node:readline';
import { App } from '../../../sdk/typescript/dist/index.mjs';

const probe = new App({ namespaced: false, address: process.argv[2] }).task('probe', () => null);
const lines = createInterface({ input: process.stdin });
lines.on('line', () => probe.submit(null).then(() => console.log('ok'), (error) => console.log(JSON.stringify(error.message))));
