// Keeps the end of a handler's log, and formats it as live output and as the output of a report. Thread: the poller.

const LOG_BYTES_MAX = 32768;
const OUTPUT_BYTES_MAX = 65536;

export class Log {
  /** The number of bytes that the handler has logged. */
  total = 0;
  /** The live output has been sent up to this offset. */
  sent = 0;
  private text = '';

  add(text: string): void {
    this.total += Buffer.byteLength(text);
    this.text += text;
    if (this.text.length > 2 * OUTPUT_BYTES_MAX) this.text = this.text.slice(-OUTPUT_BYTES_MAX - 1);
  }

  /** Returns the last bytes, starting with a whole character. */
  tail(maxBytes = LOG_BYTES_MAX): Buffer {
    const bytes = Buffer.from(this.text.slice(-maxBytes - 1));
    let start = Math.max(0, bytes.length - maxBytes);
    while (((bytes[start] ?? 0) & 0xc0) === 0x80) start++;
    return bytes.subarray(start);
  }
}

/** Returns the JSON text of an element of `running` with the unsent output. If there is too much, its start is omitted. */
export function liveOutputText(ref: string, log: Log): string {
  const output = log.tail(Math.min(log.total - log.sent, OUTPUT_BYTES_MAX));
  return `{"attempt":${ref},"output":"${output.toString('base64')}","output_offset":${log.total - output.length}}`;
}

/** Returns the JSON text of a report's output fields, with a leading comma, or "" if there is no output. */
export function outputFields(log: Log | undefined, stack: string): string {
  if (!log && !stack) return '';
  const tail = log?.tail() ?? Buffer.alloc(0);
  const separator = stack && tail.length > 0 && tail.at(-1) !== 0x0a ? '\n' : '';
  // The start of a stack trace is the useful part.
  const output = Buffer.concat([tail, Buffer.from(separator + stack)]).subarray(0, OUTPUT_BYTES_MAX);
  const dropped = (log?.total ?? 0) - tail.length;
  const truncated = dropped > 0 ? ',"output_truncated":true' : '';
  return `,"output_tail":"${output.toString('base64')}","output_bytes":${output.length + dropped}${truncated}`;
}
