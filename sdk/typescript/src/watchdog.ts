// A thread of a handler process. It receives the worker's messages, and kills the process when the worker is gone,
// even if a handler blocks the main thread.
import { Socket } from 'node:net';
import { type MessagePort, workerData } from 'node:worker_threads';
import { killGroup } from './leftovers';
import { FROM_WORKER_FD, readLines } from './pipes';

const port = workerData as MessagePort;

readLines(new Socket({ fd: FROM_WORKER_FD, writable: false }), port.postMessage.bind(port), () => {
  killGroup(process.pid);
});
