// The KV API client: reads of whole subtrees, and check-and-set writes.
import { APIError, encodePath, get, put, sendRequest } from '../api/http.ts';
import { agentNow } from '../api/store.ts';
import type { KeyRow, Uint } from '../api/types.ts';
import { encodeTransaction, maxTxnBytes, splitIntoTransactions, type KVEntry, type Op } from './plan.ts';
import { decodeBase64 } from './text.ts';

/** A key as the agent returns it. */
export interface Row extends KeyRow {
  /** When the key expires, in Unix milliseconds. */
  Expires?: number;
}

/** Converts an API row to an entry with a decoded value. */
export function entryFromRow(r: KeyRow): KVEntry {
  return { key: r.Key, value: decodeBase64(r.Value), flags: r.Flags, index: r.ModifyIndex, session: r.Session ?? '' };
}

/** Turns status 404, which an empty prefix returns, into an empty list. */
async function emptyIfNotFound<T>(list: Promise<T[]>): Promise<T[]> {
  try {
    return (await list) ?? [];
  } catch (e) {
    if (e instanceof APIError && e.status === 404) return [];
    throw e;
  }
}

/** Returns the names of all keys with a prefix. */
export function listKeyNames(prefix: string, signal?: AbortSignal): Promise<string[]> {
  return emptyIfNotFound(get<string[]>(encodePath`kv/${prefix}`, { query: { keys: true }, signal }));
}

/** Returns all keys with a prefix, with their values. */
export async function readPrefix(prefix: string, signal?: AbortSignal): Promise<KVEntry[]> {
  return (await emptyIfNotFound(get<Row[]>(encodePath`kv/${prefix}`, { query: { recurse: true }, signal }))).map(entryFromRow);
}

/** Returns those of the keys that exist, reading 64 per transaction. */
export async function readKeys(keys: readonly string[]): Promise<KVEntry[]> {
  const out: KVEntry[] = [];
  for (let i = 0; i < keys.length; i += 64) {
    const ops = keys.slice(i, i + 64).map(Key => ({ KV: { Verb: 'get-or-empty', Key } }));
    const response = await put<{ Results: { KV: Row }[] | null }>('txn', ops);
    out.push(...(response.Results ?? []).filter(r => r.KV.CreateIndex).map(r => entryFromRow(r.KV)));
  }
  return out;
}

/** A previous version of a key that the servers retain. */
export interface Version {
  ModifyIndex: Uint;
  Time?: string;
  Flags: Uint;
  Value: string | null;
  Deleted?: boolean;
}

/** Returns a key's retained versions, newest first. */
export function fetchVersions(key: string, signal?: AbortSignal): Promise<Version[]> {
  if (/\p{C}/u.test(key)) return Promise.resolve([]); // the agent rejects invisible characters in paths
  return emptyIfNotFound(get<Version[]>(encodePath`kv/${key}`, { query: { history: true }, signal }));
}

/** A deleted key whose versions the servers retain. */
export interface Deletion {
  Key: string;
  ModifyIndex: Uint;
  Time?: string;
}

/** Returns the deleted keys with a prefix, most recently deleted first. */
export const fetchDeletedKeys = (prefix: string): Promise<Deletion[]> => emptyIfNotFound(get<Deletion[]>(encodePath`kv/${prefix}`, { query: { deleted: true } }));

/** The error for a write that was rejected because keys have changed since they were read. */
export class StaleIndexError extends Error {
  constructor(readonly keys: string[], written: number) {
    const others = keys.length > 1 ? ` and ${keys.length - 1} more` : '';
    super(`${keys[0]}${others} changed concurrently; ${written > 0 ? `stopped after ${written} operations` : 'nothing was written'}`);
  }
}

/** Applies one transaction and returns the indexes of the keys that it wrote. */
async function applyTransaction(ops: Op[], body: string, opsDone: number): Promise<Map<string, Uint>> {
  try {
    const response = await put<{ Results: { KV: Row }[] | null }>('txn', body);
    return new Map((response.Results ?? []).map(r => [r.KV.Key, r.KV.ModifyIndex]));
  } catch (e) {
    if (!(e instanceof APIError) || e.status !== 409) throw e;
    const errors = (JSON.parse(e.message) as { Errors: { OpIndex: number; What: string }[] }).Errors;
    if (errors.every(x => x.What.includes('index is stale'))) throw new StaleIndexError([...new Set(errors.map(x => ops[x.OpIndex]!.key))], opsDone);
    throw new APIError(e.status, errors[0]!.What);
  }
}

/**
 * Applies a plan's operations, in several transactions if necessary, and returns the indexes of the written keys. It
 * stops at the first error.
 */
export async function applyOps(groups: readonly Op[][]): Promise<Map<string, Uint>> {
  const written = new Map<string, Uint>();
  let done = 0;
  for (const t of splitIntoTransactions(groups)) {
    for (const [key, index] of await applyTransaction(t.ops, t.body, done)) written.set(key, index);
    done += t.ops.length;
  }
  return written;
}

/**
 * Writes a key if it is unchanged since `index` (0 creates it), and returns the new index. An expiring key keeps its
 * expiration time.
 */
export async function saveKey(key: string, value: Uint8Array, flags: Uint, index: Uint, expires?: number): Promise<Uint> {
  const op: Op = { verb: 'cas', key, value, flags, index };
  // A value near the limit exceeds the transaction size in base64, and a transaction cannot set a TTL.
  if (!expires && value.length < (maxTxnBytes * 3) / 4 - 2048) return (await applyTransaction([op], encodeTransaction([op]).body, 0)).get(key) ?? 0;
  const ttl = expires ? `${Math.max(1, Math.ceil((expires - agentNow()) / 1000))}s` : undefined;
  const response = await sendRequest('PUT', encodePath`kv/${key}`, { body: value, query: { cas: index, flags, ttl } });
  if ((await response.text()).trim() !== 'true') throw new StaleIndexError([key], 0);
  return (await readKeys([key]))[0]?.index ?? 0;
}
