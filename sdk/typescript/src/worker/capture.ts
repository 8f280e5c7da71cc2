// Implements the option captureLogs. The wrappers stay installed, since a handler can outlast its worker.
import { Console } from 'node:console';
import { Writable } from 'node:stream';
import { sharedByCopies } from '../common/copies';
import { current } from '../common/current';

/** Adds a chunk to the output of the current attempt, if its worker captures logs. */
function record(chunk: unknown): void {
  const attempt = current.getStore()?.attempt;
  if (!attempt?.link.capturesLogs) return;
  if (typeof chunk === 'string') attempt.write(chunk);
  else if (chunk instanceof Uint8Array) attempt.write(Buffer.from(chunk).toString());
}

function wrapWrites(stream: NodeJS.WriteStream): void {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (chunk: unknown, ...rest: unknown[]): boolean => {
    record(chunk);
    return write(chunk, ...rest);
  };
}

/** Repeats each call of the global console on a console that only records. Bun's console bypasses the streams of the process. */
function wrapConsole(): Console {
  type Methods = Record<string, ((...args: unknown[]) => void) | undefined>;
  const sink = new Writable({
    write(chunk, _encoding, done): void {
      record(chunk);
      done();
    },
  });
  const methods = console as unknown as Methods;
  for (const [name, repeat] of Object.entries(new Console(sink) as unknown as Methods)) {
    const print = methods[name];
    if (typeof print !== 'function' || typeof repeat !== 'function') continue;
    methods[name] = (...args): void => {
      if (current.getStore()?.attempt?.link.capturesLogs) repeat(...args);
      print.apply(console, args);
    };
  }
  return console;
}

/** Adds the text that is printed in the asynchronous context of an attempt to its output, if its worker asks for that. */
export function captureStreams(): void {
  sharedByCopies('streams', () => [process.stdout, process.stderr].map(wrapWrites));
  if (process.versions.bun) sharedByCopies('console', wrapConsole);
}
