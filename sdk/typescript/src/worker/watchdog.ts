// A thread of a handler process. It receives the worker's messages, and kills the process when the worker is gone,
// even if a handler blocks the main thread.
import { Socket } from 'node:net';
import { workerData } from 'node:worker_threads';
import { killSelf } from './kill';
import { FROM_WORKER_FD, readLines, type WatchdogOptions } from './pipes';

const { port, tags } = workerData as WatchdogOptions;

readLines(new Socket({ fd: FROM_WORKER_FD, writable: false }), port.postMessage.bind(port), () => {
  killSelf(new Set(tags));
});
