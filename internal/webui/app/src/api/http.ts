// Client for the HTTP API of the agent that served the page.
import { route } from '../ui/router.ts';
import { parseJSON, stringifyJSON } from './json.ts';
import { noteACLError, token } from './session.ts';

/** An error response, or a network failure (status 0). The message is shown to the user. */
export class APIError extends Error {
  constructor(readonly status: number, message: string) {
    // Unwrap the agent's multi-error format, which usually holds a single error.
    super(message.trim().replace(/^\d+ errors? occurred:\s*\* /, '').replace(/\n\s*\* /g, '\n') || `the agent returned HTTP status ${status}`);
  }
}

export interface RequestOptions {
  /** Query parameters. undefined, false and '' are omitted; true is sent without a value. */
  query?: Record<string, string | number | bigint | boolean | undefined>;
  /** Strings and bytes are sent verbatim, anything else as JSON. */
  body?: unknown;
  /** Aborts the request. */
  signal?: AbortSignal;
  /** Defaults to the current screen's datacenter. */
  dc?: string;
  /** Defaults to this tab's token. */
  token?: string;
}

export interface APIResponse<T> {
  data: T;
  /** The X-Consul-Index header, for the next blocking query. */
  index: string;
  headers: Headers;
}

/** The API's base URL, ending in "/v1/". The server writes it into the page because there may be a path prefix. */
export const apiRoot = globalThis.document
  ? new URL(document.querySelector<HTMLMetaElement>('meta[name=ctl-api]')?.content ?? '../v1/', document.baseURI).href
  : '';

/**
 * Template tag that URL-encodes names in a path: encodePath`health/service/${name}`. Browsers resolve "." and "..", so
 * such a name is sent as a query parameter.
 */
export function encodePath(parts: TemplateStringsArray, ...names: (string | number)[]): string {
  const dots = names.find(n => n === '.' || n === '..');
  const encoded = parts.reduce((encoded, part, i) => encoded + (names[i - 1] === dots ? ':' : encodeURIComponent(names[i - 1]!)) + part);
  return dots ? `${encoded}?dots=${dots}` : encoded;
}

/** Sends a request to a path under /v1/ and returns the raw response. Throws an APIError, also for status 404. */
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
    // no-store: otherwise Firefox delays a request while another tab's request for the same URL is in flight.
    response = await fetch(url, { method, headers, body: (raw ? options.body : stringifyJSON(options.body)) as BodyInit, signal: options.signal, cache: 'no-store' });
  } catch (e) {
    if (options.signal?.aborted) throw e;
    throw new APIError(0, 'cannot reach the agent');
  }
  if (!response.ok) {
    const text = await response.text();
    if (response.status === 403) noteACLError(secret, text);
    throw new APIError(response.status, text);
  }
  return response;
}

/** Sends a request and parses the JSON response. */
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
