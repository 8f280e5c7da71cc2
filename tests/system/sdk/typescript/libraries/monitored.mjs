// A worker with Sentry or OpenTelemetry, as LIBRARY specifies. Both send their data to the URL in COLLECTOR.
import { setTimeout as sleep } from 'node:timers/promises';
import { App, Snooze, useOpenTelemetry, useSentry } from 'chronos-tasks';

const app = new App();
if (process.env.LIBRARY === 'sentry') {
  const Sentry = await import('@sentry/node');
  Sentry.init({ dsn: `${process.env.COLLECTOR.replace('//', '//key@')}/1` });
  useSentry(app, Sentry);
} else {
  const otel = await import('@opentelemetry/api');
  const { BatchSpanProcessor } = await import('@opentelemetry/sdk-trace-base');
  const { NodeTracerProvider } = await import('@opentelemetry/sdk-trace-node');
  const describe = (span) => JSON.stringify({ name: span.name, kind: span.kind, status: span.status.code,
    parent: span.parentSpanContext?.spanId, ...span.spanContext(), ...span.attributes });
  const exporter = {
    export(spans, done) {
      void fetch(process.env.COLLECTOR, { method: 'POST', body: spans.map(describe).join('\n') }).then(() => done({ code: 0 }));
    },
    shutdown: async () => {},
  };
  // With this delay, a span is exported only if the SDK flushes it.
  const processor = new BatchSpanProcessor(exporter, { scheduledDelayMillis: 3_600_000 });
  new NodeTracerProvider({ spanProcessors: [processor] }).register();
  useOpenTelemetry(app, otel);
}

const options = JSON.parse(process.env.WORKER);
const fail = app.task('fail', { queue: options.queues[0] }, async function explode() {
  await sleep(1);
  throw new TypeError('boom');
});
app.task('parent', async () => (await fail.submit()).id);
app.task('snooze', (_, { attempt }) => attempt > 1 || Promise.reject(new Snooze(1)));
app.task('hang', () => new Promise(() => {}));
app.task('crash', () => process.kill(process.pid, 'SIGKILL'));
await app.run(options);
