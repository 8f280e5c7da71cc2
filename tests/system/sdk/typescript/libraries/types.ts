// This file compiles only if the real libraries fit the SDK's types, and schemas determine the types of a task.
import * as otel from '@opentelemetry/api';
import * as Sentry from '@sentry/node';
import { App, useOpenTelemetry, useSentry } from 'chronos-tasks';
import { z } from 'zod';

const app = new App();
useSentry(app, Sentry);
useOpenTelemetry(app, otel);

const input = z.object({ at: z.date(), days: z.number().default(1) });
const later = app.task('later', { input, result: z.date(), retry: 1 }, ({ at, days }) => new Date(at.getTime() + days));
export const date: Promise<Date> = later.call({ at: new Date() });
export const remote: Promise<Date> = app.remoteTask('later', { input, result: z.date() }).call({ at: new Date() });
// @ts-expect-error The input must be a date.
later.submit({ at: 'today' });
// @ts-expect-error The result must be a date.
app.task('wrong', { result: z.date() }, () => 'today');
