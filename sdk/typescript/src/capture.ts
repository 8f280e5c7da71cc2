// Implements the option captureLogs. The wrappers stay installed, since a handler can outlast its worker.
import { sharedByCopies } from './copies';
import { current } from './current';

function wrapWrites(stream: NodeJS.WriteStream): void {
  const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
  stream.write = (chunk: unknown, ...rest: unknown[]): boolean => {
    const attempt = current.getStore()?.attempt;
    if (attempt?.link.capturesLogs) {
      if (typeof chunk === 'string') attempt.write(chunk);
      else if (chunk instanceof Uint8Array) attempt.write(Buffer.from(chunk).toString());
    }
    return write(chunk, ...rest);
  };
}

/** Adds the text that is printed in the asynchronous context of an attempt to its output, if its worker asks for that. */
export function captureStreams(): void {
  sharedByCopies('streams', () => [process.stdout, process.stderr].map(wrapWrites));
}
