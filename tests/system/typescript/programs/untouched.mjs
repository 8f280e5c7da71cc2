// Runs a shared and an isolated worker, whose handlers start programs and threads, fail and time out. It then prints the
// functions of Node.js that have been replaced in each kind of process. With an argument, the workers have `captureLogs`.
import { execSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { builtinModules, createRequire } from 'node:module';
import { Worker as Thread } from 'node:worker_threads';

/** Returns the functions among the own data properties of an object. */
function functionsOf(object) {
  return new Map(Object.entries(Object.getOwnPropertyDescriptors(object)).flatMap(([key, { value }]) => (typeof value === 'function' ? [[key, value]] : [])));
}

/** Returns a function that lists the changes to everything that the built-in modules and the global object contain. */
function watchFunctions() {
  const load = createRequire(process.execPath);
  // Some modules warn when they are loaded, or change the process themselves.
  const modules = builtinModules.filter((name) => !/^(_|node:|domain|repl|punycode|sys|wasi|trace_events|module)/.test(name));
  const roots = [...modules.map((name) => [load(name), name]), [globalThis, 'global'], [process.stdout, 'stdout'], [process.stderr, 'stderr']];
  const paths = new Map(roots);
  for (const [object, path] of paths) {
    for (const [key, { value }] of Object.entries(Object.getOwnPropertyDescriptors(object))) {
      if (Object(value) === value && !paths.has(value) && !key.startsWith('_')) paths.set(value, `${path}.${key}`);
    }
  }
  const before = [...paths].map(([object, path]) => [object, path, functionsOf(object)]);
  // A new property counts if it hides an inherited function. Node.js itself adds others on their first use.
  const changes = (object, old) => [...functionsOf(object)].filter(([key, value]) => (old.get(key) ?? Object.getPrototypeOf(object)?.[key] ?? value) !== value);
  return () => before.flatMap(([object, path, old]) => changes(object, old).map(([key]) => `${path}.${key}`));
}

async function main() {
  const bindings = [];
  const { binding } = process;
  process.binding = (name) => (bindings.push(`process.binding(${name})`), binding(name));
  const changedFunctions = watchFunctions();
  const loaded = bindings.length;
  const { App, isHandlerProcess } = await import('chronos-tasks');
  const queue = randomUUID();
  const app = new App('shop', { defaults: { queue } });
  const fail = app.task('fail', () => Promise.reject(new Error('status 503')));
  const hang = app.task('hang', { runTimeoutMs: 100 }, (_, { signal }) => once(signal, 'abort'));
  const inspect = app.task('inspect', async () => {
    execSync('true');
    const [child, thread] = [spawn('true'), new Thread('', { eval: true })];
    await Promise.all([once(child, 'exit'), once(thread, 'exit')]);
    const own = [['stdin.write', child.stdin, 'write'], ['thread.postMessage', thread, 'postMessage']];
    return [...changedFunctions(), ...bindings.slice(loaded), ...own.filter(([, object, key]) => Object.hasOwn(object, key)).map(([name]) => name)];
  });
  if (isHandlerProcess) await app.run();
  const replaced = {};
  for (const isolate of [false, process.argv[1]]) {
    const worker = app.start({ queues: [queue], isolate, concurrency: 1, captureLogs: process.argv.length > 2 });
    for (const task of [fail, hang]) await (await task.submit()).wait();
    replaced[isolate ? 'isolated' : 'shared'] = await inspect.call();
    await worker.stop();
  }
  console.log(JSON.stringify({ ...replaced, parent: changedFunctions() }));
}

void main();
