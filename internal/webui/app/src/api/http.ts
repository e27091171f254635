// Requests to the HTTP API of the agent that sent the page.
import { route } from '../ui/router.ts';
import { parseJSON, stringifyJSON } from './json.ts';
import { noteACLError, token } from './session.ts';

/** A response with an error, or no response (status 0). Its message is text for people. */
export class APIError extends Error {
  constructor(readonly status: number, message: string) {
    // The agents' lists of errors, usually with one.
    super(message.trim().replace(/^\d+ errors? occurred:\s*\* /, '').replace(/\n\s*\* /g, '\n') || `the agent answered with status ${status}`);
  }
}

export interface RequestOptions {
  /** Parameters; undefined, false and '' are left out, true has no value. */
  query?: Record<string, string | number | bigint | boolean | undefined>;
  /** Sent as it is if it is a string or bytes, otherwise as JSON. */
  body?: unknown;
  /** Ends the request. */
  signal?: AbortSignal;
  /** The default is the datacenter of the current screen. */
  dc?: string;
  /** The default is the token of this tab. */
  token?: string;
}

export interface APIResponse<T> {
  data: T;
  /** Value of X-Consul-Index, for the next blocking read. */
  index: string;
  headers: Headers;
}

/** The address of the API, ending with "/v1/". The server writes it, because it may be behind a path prefix. */
export const apiRoot = globalThis.document
  ? new URL(document.querySelector<HTMLMetaElement>('meta[name=ctl-api]')?.content ?? '../v1/', document.baseURI).href
  : '';

/** Encodes names in a path: path`health/service/${name}`. Browsers resolve "." and "..", so that one of them is a parameter. */
export function encodePath(parts: TemplateStringsArray, ...names: (string | number)[]): string {
  const dots = names.find(n => n === '.' || n === '..');
  const encoded = parts.reduce((encoded, part, i) => encoded + (names[i - 1] === dots ? ':' : encodeURIComponent(names[i - 1]!)) + part);
  return dots ? `${encoded}?dots=${dots}` : encoded;
}

/** Sends a request to a path below /v1/ and returns the response as it is. Fails with a [Failure], also for status 404. */
export async function sendRequest(method: string, path: string, options: RequestOptions = {}): Promise<Response> {
  const url = new URL(path, apiRoot);
  const dc = options.dc ?? route.value.dc;
  if (dc) url.searchParams.set('dc', dc);
  for (const [key, value] of Object.entries(options.query ?? {})) {
    if (value !== undefined && value !== false && value !== '') url.searchParams.set(key, value === true ? '' : String(value));
  }
  const headers: Record<string, string> = {};
  const secret = options.token ?? token.value;
  if (secret) headers['X-Consul-Token'] = secret;
  const raw = options.body === undefined || typeof options.body === 'string' || options.body instanceof Uint8Array || options.body instanceof Blob;
  let response: Response;
  try {
    // no-store: Firefox delays a request while another tab's request for the same address has not ended.
    response = await fetch(url, { method, headers, body: (raw ? options.body : stringifyJSON(options.body)) as BodyInit, signal: options.signal, cache: 'no-store' });
  } catch (e) {
    if (options.signal?.aborted) throw e;
    throw new APIError(0, 'the agent does not respond');
  }
  if (!response.ok) {
    const text = await response.text();
    if (response.status === 403) noteACLError(secret, text);
    throw new APIError(response.status, text);
  }
  return response;
}

/** Sends a request and parses the response's JSON. */
export async function requestJSON<T>(method: string, path: string, options: RequestOptions = {}): Promise<APIResponse<T>> {
  const r = await sendRequest(method, path, options);
  const text = await r.text();
  const json = r.headers.get('Content-Type')?.includes('json');
  return { data: (json && text ? parseJSON(text) : text) as T, index: r.headers.get('X-Consul-Index') ?? '', headers: r.headers };
}

export const get = async <T>(path: string, options?: RequestOptions): Promise<T> => (await requestJSON<T>('GET', path, options)).data;
export const put = async <T = unknown>(path: string, body?: unknown, options?: RequestOptions): Promise<T> => (await requestJSON<T>('PUT', path, { ...options, body })).data;
export const post = async <T = unknown>(path: string, body?: unknown, options?: RequestOptions): Promise<T> => (await requestJSON<T>('POST', path, { ...options, body })).data;
export const del = async <T = unknown>(path: string, options?: RequestOptions): Promise<T> => (await requestJSON<T>('DELETE', path, options)).data;
