// Measures tasks with stages or children for tools/bench_restate.py. The worker and the caller are separate processes.
//
//     node_stages.mjs chronos|restate ADDRESS worker|caller
//
// Each line of the caller's input is a block: TASK PARTS CALLERS MILLISECONDS, where PARTS is the number of stages or
// children. The caller prints {"p50_us": ...} for one caller, and {"per_s": ...} for more. Both workers have their default
// options. The worker keeps a ledger of the work that it has done, which must match the results of each block.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import http2 from 'node:http2';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const START_MS = 60_000;
const [system, address, role] = process.argv.slice(2);
const sum = (values) => values.reduce((total, value) => total + value, 0);

let ledger = { count: 0, total: 0 };

async function work({ id }) {
  ledger.count++;
  ledger.total += id;
  return id;
}

async function takeLedger() {
  const taken = ledger;
  ledger = { count: 0, total: 0 };
  return taken;
}

async function runStages(input, stage) {
  let total = 0;
  for (let i = 0; i < input.parts; i++) total += await stage(`stage-${i}`, () => work(input));
  return total;
}

const childInputs = ({ id, parts }) => Array.from({ length: parts }, (_, index) => ({ id, index }));

async function chronos() {
  const { App } = await import('../../../sdk/typescript/dist/index.mjs');
  const app = new App('bench', { address });
  const tasks = {
    plain: app.task('plain', work),
    stages: app.task('stages', { resumable: true }, (input, { stage }) => runStages(input, stage)),
    parent: app.task('parent', async (input) => sum(await Promise.all(childInputs(input).map((child) => tasks.plain.call(child))))),
    ledger: app.task('ledger', takeLedger),
  };
  return { worker: () => app.start().ready(), caller: () => (name, input) => tasks[name].call(input) };
}

async function restate() {
  const [ingress, admin, port] = address.split(',').map(Number);
  const agent = new http.Agent({ keepAlive: true });

  async function post(port, path, body) {
    const request = http.request({ host: '127.0.0.1', port, path, agent, method: 'POST', headers: { 'content-type': 'application/json' } });
    const [response] = await once(request.end(JSON.stringify(body)), 'response');
    const reply = await text(response);
    assert.ok(response.statusCode < 300, reply);
    return JSON.parse(reply);
  }

  async function worker() {
    const { RestatePromise, createEndpointHandler, service } = await import('@restatedev/restate-sdk');
    const bench = service({
      name: 'bench',
      handlers: {
        plain: (_, input) => work(input),
        stages: (context, input) => runStages(input, (name, action) => context.run(name, action)),
        parent: async (context, input) => sum(await RestatePromise.all(childInputs(input).map((child) => context.serviceClient(bench).plain(child)))),
        ledger: takeLedger,
      },
    });
    await once(http2.createServer(createEndpointHandler({ services: [bench] })).listen(port, '127.0.0.1'), 'listening');
    // The server rejects both requests until it has started.
    for (const end = Date.now() + START_MS; ; await sleep(100)) {
      try {
        await post(admin, '/deployments', { uri: `http://127.0.0.1:${port}` });
        return await post(ingress, '/bench/ledger', {});
      } catch (error) {
        if (Date.now() > end) throw error;
      }
    }
  }

  return { worker, caller: () => (name, input) => post(ingress, `/bench/${name}`, input) };
}

let lastId = 0;

async function block(call, name, parts, callers, ms) {
  const [start, times, expected] = [performance.now(), [], { count: 0, total: 0 }];
  const units = Math.max(parts, 1);
  const repeat = async () => {
    do {
      const [id, before] = [++lastId, performance.now()];
      assert.equal(await call(name, { id, parts }), id * units);
      times.push(performance.now() - before);
      expected.count += units;
      expected.total += id * units;
    } while (performance.now() - start < ms);
  };
  await Promise.all(Array.from({ length: callers }, repeat));
  const elapsed = performance.now() - start;
  assert.deepEqual(await call('ledger', {}), expected, 'each stage and child must run exactly once');
  return callers > 1 ? { per_s: (times.length * 1000) / elapsed } : { p50_us: times.sort((x, y) => x - y)[times.length >> 1] * 1000 };
}

const { worker, caller } = await { chronos, restate }[system]();
if (role === 'worker') {
  await worker();
  console.log('the worker is ready');
} else {
  const call = caller();
  for await (const line of createInterface(process.stdin)) {
    const [name, ...numbers] = line.split(' ');
    console.log(JSON.stringify(await block(call, name, ...numbers.map(Number))));
  }
}
