// Keys of the agent: reads of whole subtrees, and writes that never overwrite what was not read.
import { APIError, get, encodePath, put, sendRequest } from '../api/http.ts';
import { agentNow } from '../api/store.ts';
import type { KeyRow, Uint } from '../api/types.ts';
import { maxTxnBytes, encodeTransaction, splitIntoTransactions, type KVEntry, type Op } from './plan.ts';
import { decodeBase64 } from './text.ts';

/** Row is a key as the agent returns it. */
export interface Row extends KeyRow {
  /** Time at which the key is deleted, in milliseconds of Unix time. */
  Expires?: number;
}

/** entryOf converts a row. */
export function entryFromRow(r: KeyRow): KVEntry {
  return { key: r.Key, value: decodeBase64(r.Value), flags: r.Flags, index: r.ModifyIndex, session: r.Session ?? '' };
}

/** none turns status 404, which a list without keys has, into an empty list. */
async function emptyIfNotFound<T>(list: Promise<T[]>): Promise<T[]> {
  try {
    return (await list) ?? [];
  } catch (e) {
    if (e instanceof APIError && e.status === 404) return [];
    throw e;
  }
}

/** names returns the names of all keys that begin with a prefix. */
export function listKeyNames(prefix: string, signal?: AbortSignal): Promise<string[]> {
  return emptyIfNotFound(get<string[]>(encodePath`kv/${prefix}`, { query: { keys: true }, signal }));
}

/** below returns all keys that begin with a prefix, with their values. */
export async function readPrefix(prefix: string, signal?: AbortSignal): Promise<KVEntry[]> {
  return (await emptyIfNotFound(get<Row[]>(encodePath`kv/${prefix}`, { query: { recurse: true }, signal }))).map(entryFromRow);
}

/** read returns the keys that exist, in transactions of 64. */
export async function readKeys(keys: readonly string[]): Promise<KVEntry[]> {
  const out: KVEntry[] = [];
  for (let i = 0; i < keys.length; i += 64) {
    const ops = keys.slice(i, i + 64).map(Key => ({ KV: { Verb: 'get-or-empty', Key } }));
    const response = await put<{ Results: { KV: Row }[] | null }>('txn', ops);
    out.push(...(response.Results ?? []).filter(r => r.KV.CreateIndex).map(r => entryFromRow(r.KV)));
  }
  return out;
}

/** Version is an earlier version of a key that the servers keep. */
export interface Version {
  ModifyIndex: Uint;
  Time?: string;
  Flags: Uint;
  Value: string | null;
  Deleted?: boolean;
}

/** versions returns the kept versions of a key, the newest first. */
export function fetchVersions(key: string, signal?: AbortSignal): Promise<Version[]> {
  if (/\p{C}/u.test(key)) return Promise.resolve([]); // the agent refuses invisible characters in paths
  return emptyIfNotFound(get<Version[]>(encodePath`kv/${key}`, { query: { history: true }, signal }));
}

/** Deletion is a deleted key of which the servers keep versions. */
export interface Deletion {
  Key: string;
  ModifyIndex: Uint;
  Time?: string;
}

/** deleted returns the deleted keys that begin with a prefix, the latest deletion first. */
export const fetchDeletedKeys = (prefix: string): Promise<Deletion[]> => emptyIfNotFound(get<Deletion[]>(encodePath`kv/${prefix}`, { query: { deleted: true } }));

/** Stale is the error of a write that was refused because keys have changed since they were read. */
export class StaleIndexError extends Error {
  constructor(readonly keys: string[], written: number) {
    const others = keys.length > 1 ? ` and ${keys.length - 1} more` : '';
    super(`${keys[0]}${others} changed in the meantime; ${written > 0 ? `${written} operations were done before` : 'nothing was changed'}`);
  }
}

/** apply performs one transaction and returns the indexes of the keys that it wrote. */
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
 * write performs the operations of a plan, in several transactions if they do not fit in one, and returns the indexes of the written
 * keys. It stops at the first error.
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
 * save writes a key that has not changed since `index`; 0 creates it. It returns the new index. A key that expires still does so at
 * the same time.
 */
export async function saveKey(key: string, value: Uint8Array, flags: Uint, index: Uint, expires?: number): Promise<Uint> {
  const op: Op = { verb: 'cas', key, value, flags, index };
  // A value near the limit is longer in base64 than a transaction may be, and a transaction cannot set a time.
  if (!expires && value.length < (maxTxnBytes * 3) / 4 - 2048) return (await applyTransaction([op], encodeTransaction([op]).body, 0)).get(key) ?? 0;
  const ttl = expires ? `${Math.max(1, Math.ceil((expires - agentNow()) / 1000))}s` : undefined;
  const response = await sendRequest('PUT', encodePath`kv/${key}`, { body: value, query: { cas: index, flags, ttl } });
  if ((await response.text()).trim() !== 'true') throw new StaleIndexError([key], 0);
  return (await readKeys([key]))[0]?.index ?? 0;
}
