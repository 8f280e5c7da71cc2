/* Calls of the JSON API of the node that served the page. The token of a closed cluster is in a cookie that scripts
 * cannot read. */
import { signal } from '@preact/signals';
import type { Caller, LogPart, Methods } from './types';

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/* Who looks; undefined until it is known. */
export const caller = signal<Caller | undefined>(undefined);
export const needsLogin = signal(false);

async function answer(response: Response): Promise<unknown> {
  const text = await response.text();
  let body: unknown;
  try {
    body = text === '' ? {} : JSON.parse(text);
  } catch {
    throw new ApiError(response.status, `The node returned an invalid response: ${text.slice(0, 200)}`);
  }
  if (response.ok) return body;
  if (response.status === 401) needsLogin.value = true;
  const said = (body as { detail?: string }).detail;
  throw new ApiError(response.status, said ?? `The node returned HTTP status ${String(response.status)}.`);
}

async function post(path: string, body: object, signal?: AbortSignal): Promise<unknown> {
  let response;
  try {
    response = await fetch(path, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
      signal: signal ?? AbortSignal.timeout(15000),
    });
  } catch (e) {
    if (signal?.aborted) throw e;
    throw new ApiError(0, 'The node is not responding. Try again, or open the dashboard on another node.');
  }
  return answer(response);
}

export async function call<M extends keyof Methods>(method: M, request: Methods[M][0]): Promise<Methods[M][1]> {
  return (await post(`/v1/${method}`, request)) as Methods[M][1];
}

/* What is done once, whatever becomes of the connection. */
export const freshKey = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, '0')).join('');

export async function login(token: string): Promise<void> {
  await post('/v1/login', { token });
  await learnCaller();
}

export async function logout(): Promise<void> {
  await post('/v1/logout', {});
  caller.value = undefined;
  needsLogin.value = true;
}

export async function learnCaller(): Promise<void> {
  caller.value = await call('GetCaller', {});
  needsLogin.value = false;
}

/* ---- who may do what: docs/operations/security.md --------------------------------------------- */

const ranks = ['ROLE_UNSPECIFIED', 'ROLE_VIEWER', 'ROLE_SUBMITTER', 'ROLE_OPERATOR', 'ROLE_ADMIN'];

/* In an open cluster everybody may do everything. The node checks each call anyway. */
function may(role: string): boolean {
  const c = caller.value;
  if (!c) return false;
  return !c.closed || ranks.indexOf(c.token?.role ?? '') >= ranks.indexOf(role);
}

export const maySubmit = (): boolean => may('ROLE_SUBMITTER');
export const mayPause = (): boolean => may('ROLE_OPERATOR');

/* ---- output ----------------------------------------------------------------------------------- */

/* The output of an attempt from @offset on, until it ends. The browser connects again by itself and goes on behind
 * the last part. Returns what ends it. */
export function followLogs(
  jobId: string,
  attempt: number,
  offset: number,
  onPart: (part: LogPart, bytes: Uint8Array) => void,
  onBreak: (isBroken: boolean) => void,
): () => void {
  const query = new URLSearchParams({
    job_id: jobId,
    attempt: String(attempt),
    offset: String(offset),
    follow: 'true',
  });
  const source = new EventSource(`/v1/GetJobLogs?${query.toString()}`);
  source.onopen = () => {
    onBreak(false);
  };
  source.onerror = () => {
    onBreak(true);
  };
  source.onmessage = (event: MessageEvent<string>) => {
    const part = JSON.parse(event.data) as LogPart;
    onPart(part, Uint8Array.from(atob(part.data), (c) => c.charCodeAt(0)));
    if (part.end) source.close();
  };
  return () => {
    source.close();
  };
}
