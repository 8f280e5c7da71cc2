/* Calls the JSON API of the node that served the page. If authentication is on, a session cookie that scripts cannot read
 * identifies the user. All URLs are relative to the page, so that a proxy can serve it under any path. */
import { render } from 'preact';
import { signal } from '../ui/signal';
import { capitalized } from '../ui/words';
import { access, keyedMethods, methodLabels, methodLevels } from '../../generated/forms';
import { parseResponse } from './json';
import type { Caller, ExtraRight, LogPart, Methods } from './types';
import { forgetUnconfirmed, freshKey, hashOf, record, unconfirmed } from './unconfirmed';

export class ApiError extends Error {
  followsUnknown = false; // true if an earlier attempt of the same write may have succeeded

  constructor(
    readonly status: number,
    message: string,
    readonly field = '', // the invalid field of the request, such as "spec.cron[0]"
    readonly isInconclusive = status === 0 || status === 408 || status >= 500, // true if the request may have been executed
  ) {
    super(message);
  }
}

/* A write may or may not have taken effect. */
export class UnknownOutcome extends Error {}

/* The user. It is undefined until it is known, and while a login is needed. */
export const caller = signal<Caller | undefined>(undefined);
export const needsLogin = signal(false);
/* The reason for the login, if it is not the first visit. */
export const loginReason = signal('');
/* True if the last status reported no leader. */
export const lacksQuorum = signal(false);
/* The feature level of the cluster. Until it is known, no action is hidden because of it. */
export const featureLevel = signal(Infinity);

/* Counts the logins, so that the late rejection of a request that preceded one does not ask for another. */
let logins = 0;

/* With these reasons, the node guarantees that nothing has changed. See docs/reference/errors.md. */
const notExecuted = ['no-leader', 'stopping', 'failed', 'disk-full'];

function endSession(): void {
  if (caller.value?.token) loginReason.value = 'Your session has ended. It has expired, or its token was revoked.';
  caller.value = undefined;
  needsLogin.value = true;
}

function answer(response: Response, text: string, loginsBefore: number): unknown {
  let body: unknown;
  try {
    body = text === '' && response.status < 502 ? {} : parseResponse(text);
  } catch {
    if (response.status >= 502)
      throw new ApiError(response.status, `The proxy cannot reach a node (HTTP status ${String(response.status)}).`);
    throw new ApiError(
      response.status,
      `The node returned an invalid response: ${text.slice(0, 200)}`,
      '',
      response.ok || undefined,
    );
  }
  if (response.ok) return body;
  const { detail, code, field, reason = '' } = body as { detail?: string; code?: string; field?: string; reason?: string };
  // Behind a proxy with Basic authentication, the status is 403 instead of 401.
  const status = code === 'UNAUTHENTICATED' ? 401 : response.status;
  if (status === 401 && loginsBefore === logins) endSession();
  const isInconclusive = reason === 'no-memory' || (notExecuted.includes(reason) ? false : undefined);
  throw new ApiError(status, detail ?? `The node returned HTTP status ${String(response.status)}.`, field, isInconclusive);
}

/* Each pattern matches words of the node that mean nothing to a user of the dashboard. */
const apiTerms: [RegExp, string][] = [
  [/^GetCaller requires/, 'The dashboard requires'],
  [/, or read with CONSISTENCY_STALE|, even for stale reads/, ''],
  [/ is at version \d[^.]*/, ' has changed since this page read it; check it and try again'],
  [/^is missing$/, 'this field is required'],
  [/,? or set ignore_overlap to run both at once/, ''],
  [/retry it by its id or with --all-runs|use `[a-z ]+ rerun` with its id/, 'run it again from its page'],
];

export const withoutApiTerms = (message: string): string =>
  apiTerms.reduce((text, [term, words]) => text.replace(term, words), message);

/* Returns the message of an error without the path of its field. */
export const problemText = ({ message, field }: ApiError): string =>
  withoutApiTerms(field ? message.replace(`${field}: `, '') : message);

/* Replaces the name of a method, or of a field of the request, at the start of a node's message. */
function withoutApiNames(e: ApiError): string {
  const text = problemText(e);
  const [method = ''] = text.split(' ', 1);
  if (Object.hasOwn(access, method)) return `This action${text.slice(method.length)}`;
  if (!e.field) return text;
  // The page or the button supplies the version, the id and the name, so they are mentioned only if the text has no subject of its own.
  if (/^(version|name|(job_)?ids?)\b/.test(e.field) && !/^(is|must) /.test(text)) return capitalized(text);
  const name = e.field.replace(/^spec\.|_ms$/g, '').replace(/(?<!\[.*)[_.]/g, ' ');
  return `${capitalized(name)}: ${text}`;
}

/* Returns the message of an error, in the terms of the dashboard. */
export const messageOf = (e: unknown): string =>
  e instanceof ApiError ? withoutApiNames(e) : e instanceof Error ? e.message : String(e);

/* The directory of the page, without the user name and password that its URL may contain, which fetch() rejects. */
export const base = new URL('.', location.origin + location.pathname);

const SILENCE_MS = 3000;
let respondedAt = Date.now();
let responses = 0;
/* If the node has stopped responding, this is the time of its last response. Otherwise it is 0. */
export const silentSince = signal(0);

async function post(path: string, body: object): Promise<unknown> {
  const before = responses;
  const loginsBefore = logins;
  // One slow call is not silence if the node responds to others in the meantime.
  const reportSilence = (): void => {
    if (responses === before) silentSince.value = respondedAt;
  };
  const timer = setTimeout(reportSilence, SILENCE_MS);
  let response, text;
  try {
    response = await fetch(new URL(path, base), {
      method: 'POST',
      // The second header proves that the request comes from this page, and sets the path of the session cookie.
      headers: { 'content-type': 'application/json', 'x-chronos-base': base.pathname },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(15000),
    });
    text = await response.text();
  } catch {
    reportSilence();
    throw new ApiError(0, 'The node is not responding.');
  } finally {
    clearTimeout(timer);
  }
  responses++;
  respondedAt = Date.now();
  silentSince.value = 0;
  return answer(response, text, loginsBefore);
}

const sentence = (text: string): string => text.replace(/\.?$/, '.');

let repeatedAt = 0;

/* If the last write repeated an unconfirmed one with its key, returns the time of the first attempt, once. Otherwise returns 0. */
export function takeRepeatedAt(): number {
  const at = repeatedAt;
  repeatedAt = 0;
  return at;
}

const hashFor = (...parts: unknown[]): number => hashOf([caller.value?.token?.name, ...parts]);

/* An action that first searches for its targets must not search again after a lost response, because it would also find those
 * that it has already handled, or their retries. Returns what remains of the action that @parts identify, and its setter. */
export function unconfirmedRest<T>(...parts: unknown[]): [T | undefined, (rest?: T) => void] {
  const hash = hashFor(...parts);
  return [
    unconfirmed.get(hash)?.rest as T | undefined,
    (rest) => {
      record(hash, rest === undefined ? undefined : { key: '', sentAt: Date.now(), rest });
    },
  ];
}

export const EARLIER_ATTEMPT = ' An earlier attempt, whose outcome is unknown, may have succeeded.';
export const REST_ONLY = 'This only completes your earlier request, whose outcome is unknown.';

/* Sends a write so that the user can safely submit it again after a lost response. Methods without an idempotency key either
 * request a state or reject a duplicate. All pages of one request share a key. */
async function write(method: string, request: { page_token?: string }): Promise<unknown> {
  const hash = hashFor(method, { ...request, page_token: undefined });
  const earlier = unconfirmed.get(hash);
  const { key, sentAt } = earlier ?? { key: keyedMethods.includes(method) ? freshKey() : '', sentAt: Date.now() };
  record(hash, { key, sentAt });
  try {
    const response = (await post(`v1/${method}`, key ? { ...request, idempotency_key: key } : request)) as {
      next_page_token?: string;
    };
    if (!response.next_page_token) record(hash);
    if (!request.page_token) repeatedAt = earlier && key ? sentAt : 0;
    return response;
  } catch (e) {
    if (!(e instanceof ApiError)) throw e;
    if (e.isInconclusive) {
      const cause = capitalized(sentence(messageOf(e)));
      throw new UnknownOutcome(`The outcome is unknown. ${cause} You can safely submit the same request again.`);
    }
    if (!earlier) record(hash);
    else if (e.status === 404 && method.startsWith('Delete')) {
      record(hash); // The earlier attempt has deleted the object.
      return {};
    } else {
      e.followsUnknown = true;
      e.message = sentence(e.message) + EARLIER_ATTEMPT;
    }
    throw e;
  }
}

/* Calls a method. Callers never pass an idempotency key, because write() chooses it. */
export async function call<M extends keyof Methods>(
  method: M,
  request: Omit<Methods[M][0], 'idempotency_key'>,
): Promise<Methods[M][1]> {
  const isWrite = method in methodLabels && !(request as { dry_run?: boolean }).dry_run;
  return (await (isWrite ? write(method, request) : post(`v1/${method}`, request))) as Methods[M][1];
}

/* ---- sessions --------------------------------------------------------------------------------- */

/* The tabs of a browser share the session cookie, so each tab notifies the others when it changes the session. */
const tabs = new BroadcastChannel(`chronos-session ${base.pathname}`);
/* The name and the permissions of the user whose data this page holds. */
export let owner: string | undefined;
export let isRestarting = false;

/* Removes all data of the user, and loads this page again, or the dashboard at @origin. Only a new document is certain to be free of
 * every draft, message and unfinished action. The page is emptied first, because it stays visible until the node responds. */
export function restart(origin?: string): void {
  const reload = (): void => {
    location.reload();
  };
  isRestarting = true;
  forgetUnconfirmed();
  render(null, document.body);
  addEventListener('pageshow', reload); // The Back button can restore this document from the browser's cache.
  if (origin) location.replace(origin);
  else reload();
}

tabs.onmessage = ({ data }: MessageEvent<'login' | 'logout'>) => {
  const loginsBefore = ++logins;
  if (data === 'logout') restart();
  else
    learnCaller().catch(() => {
      // The user is unknown, so the page is hidden. After the next login, learnCaller() decides whether its data can stay.
      if (loginsBefore === logins) endSession();
    });
};

export async function learnCaller(): Promise<void> {
  const loginsBefore = logins;
  const found = await call('GetCaller', {});
  if (loginsBefore !== logins) return;
  const t = found.token;
  const user = JSON.stringify(t ? [t.name, t.role, t.rights, t.queues, t.schedules, t.kinds] : []);
  if ((owner ??= user) !== user) {
    restart();
    return;
  }
  if (JSON.stringify(found) !== JSON.stringify(caller.value)) caller.value = found;
  needsLogin.value = false;
}

/* Adopts the session that the cookie now identifies, in all tabs. */
export async function adoptSession(): Promise<void> {
  logins++;
  tabs.postMessage('login');
  await learnCaller();
}

/* @text is a token, or a login string of the CLI, which contains one. */
export async function login(text: string): Promise<void> {
  await post('v1/login', { token: /^chronos-login:([^:]*):/.exec(text)?.[1] ?? text });
  await adoptSession();
}

export async function logout(): Promise<void> {
  await post('v1/logout', {});
  tabs.postMessage('logout');
  restart();
}

/* Applies @each to all items, at most four at a time, which leaves connections free for the rest of the page. */
export async function mapLimited<T, R>(items: T[], each: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  const queue = items.entries();
  const work = async (): Promise<void> => {
    for (const [i, item] of queue) results[i] = await each(item);
  };
  await Promise.all([work(), work(), work(), work()]);
  return results;
}

/* ---- permissions: docs/operations/security.md ------------------------------------------------- */

const ranks = ['ROLE_VIEWER', 'ROLE_SUBMITTER', 'ROLE_OPERATOR', 'ROLE_ADMIN'];

/* Returns true if the user's token is limited to some queues or schedules. */
export function isScoped(): boolean {
  const token = caller.value?.token;
  return token !== undefined && token.queues.length + token.schedules.length > 0;
}

/* Returns true if the user's token and the cluster's feature level allow a method for at least some objects. This only hides
 * buttons: the node checks every call. For particular objects, see rights.ts. */
export function may(method: keyof Methods): boolean {
  const c = caller.value;
  const [role, scope, right] = access[method] ?? ['admin', 'cluster'];
  if ((methodLevels[method] ?? 0) > featureLevel.value) return false;
  if (!c?.token) return c?.closed === false;
  // A token that is limited only to schedules has no queue, and therefore no calendar or secret either.
  const needsQueue = ['submit', 'queue', 'calendar', 'secret'].includes(scope);
  if (isScoped() && (scope === 'cluster' || (needsQueue && c.token.queues.length === 0))) return false;
  if (right && c.token.rights.includes('EXTRA_RIGHT_RUN')) return true;
  return ranks.indexOf(c.token.role) >= ranks.indexOf(`ROLE_${role.toUpperCase()}`);
}

export function hasRight(right: ExtraRight): boolean {
  const token = caller.value?.token;
  return !token || token.role === 'ROLE_ADMIN' || token.rights.includes(right);
}

/* ---- output ----------------------------------------------------------------------------------- */

export const logsUrl = (jobId: string, attempt: number): string =>
  new URL(`v1/jobs/${encodeURIComponent(jobId)}/logs?attempt=${String(attempt)}`, base).href;

export const bytesOf = (base64: string): Uint8Array => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 10000;

/* Streams the output of an attempt from @offset until the attempt finishes. Returns a function that stops the stream.
 * EventSource gives up after an error status such as 503, so this function reconnects by itself after every failure. */
export function followLogs(
  jobId: string,
  attempt: number,
  offset: number,
  onPart: (part: LogPart, bytes: Uint8Array) => void,
  onBreak: (isBroken: boolean) => void,
): () => void {
  let position = String(offset);
  let delayMs = RETRY_MS_MIN;
  let timer = 0;
  let source: EventSource;
  const connect = (): void => {
    const query = new URLSearchParams({ job_id: jobId, attempt: String(attempt), offset: position, follow: 'true' });
    source = new EventSource(new URL(`v1/GetJobLogs?${query.toString()}`, base));
    source.onopen = () => {
      onBreak(false);
    };
    source.onerror = () => {
      source.close();
      onBreak(true);
      timer = window.setTimeout(connect, delayMs);
      delayMs = Math.min(2 * delayMs, RETRY_MS_MAX);
    };
    source.onmessage = (event: MessageEvent<string>) => {
      const part = JSON.parse(event.data) as LogPart;
      position = event.lastEventId;
      delayMs = RETRY_MS_MIN;
      if (part.end) source.close();
      onPart(part, bytesOf(part.data));
    };
  };
  connect();
  return () => {
    clearTimeout(timer);
    source.close();
  };
}
