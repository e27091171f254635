// Changes of several keys, planned before the first write: rename, copy, import, delete and its undo.
import { parseJSON } from '../api/json.ts';
import type { Uint } from '../api/types.ts';
import { checkSyntax } from './format.ts';
import { encodeBase64, decodeBase64 } from './text.ts';

/** Entry is a key as it was read. */
export interface KVEntry {
  key: string;
  value: Uint8Array;
  flags: Uint;
  /** index is the ModifyIndex. */
  index: Uint;
  /** session holds the lock of the key, or is "". */
  session: string;
}

/**
 * Op is an operation on a key. Each one only succeeds if the key is as it was read: a write with index 0 creates a key that
 * must not exist, other writes and deletions require the index.
 */
export type Op =
  { verb: 'cas'; key: string; value: Uint8Array; flags: Uint; index: Uint } | { verb: 'delete-cas'; key: string; index: Uint };

/** maxOps and maxBytes are the limits of a transaction (limits.txn_max_ops, limits.txn_max_req_len). */
export const maxTxnOps = 128;
export const maxTxnBytes = 512 * 1024;

/** Transaction is a body of PUT /v1/txn. */
export interface Transaction {
  body: string;
  ops: Op[];
}

/** transaction returns the body for operations. Flags are written with all their digits. */
export function encodeTransaction(ops: Op[]): Transaction {
  const texts = ops.map(o => {
    const key = JSON.stringify(o.key);
    return o.verb === 'cas'
      ? `{"KV":{"Verb":"cas","Key":${key},"Value":"${encodeBase64(o.value)}","Flags":${o.flags},"Index":${o.index}}}`
      : `{"KV":{"Verb":"delete-cas","Key":${key},"Index":${o.index}}}`;
  });
  return { body: `[${texts.join(',')}]`, ops };
}

/**
 * transactions distributes groups of operations, each of which must succeed as a whole, to as few transactions as their limits
 * allow. One transaction means that all is written or nothing.
 */
export function splitIntoTransactions(groups: readonly Op[][]): Transaction[] {
  const out: Transaction[] = [];
  let ops: Op[] = [];
  let bytes = 2;
  for (const g of groups) {
    const more = encodeTransaction(g).body.length;
    if (ops.length > 0 && (ops.length + g.length > maxTxnOps || bytes + more > maxTxnBytes)) {
      out.push(encodeTransaction(ops));
      ops = [];
      bytes = 2;
    }
    ops.push(...g);
    bytes += more;
  }
  if (ops.length > 0) out.push(encodeTransaction(ops));
  return out;
}

/** Plan is a change with its effects, as they are confirmed. */
export interface Plan {
  groups: Op[][];
  /** created, overwritten and same are the target keys: new ones, existing ones with another value, and those that need no write. */
  created: string[];
  overwritten: KVEntry[];
  unchanged: string[];
  /** locked are keys whose lock is lost. */
  locked: string[];
}

function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((x, i) => x === b[i]);
}

/** writing adds the write of an entry to a plan, unless the key has this value already, and returns its operations. */
function planWrite(p: Plan, key: string, value: Uint8Array, flags: Uint, existing: KVEntry | undefined): Op[] {
  if (existing && existing.flags === flags && equalBytes(existing.value, value)) {
    p.unchanged.push(key);
    return [];
  }
  if (existing) p.overwritten.push(existing);
  else p.created.push(key);
  return [{ verb: 'cas', key, value, flags, index: existing?.index ?? 0 }];
}

const emptyPlan = (): Plan => ({ groups: [], created: [], overwritten: [], unchanged: [], locked: [] });

/** moveFault returns why keys cannot be copied or renamed from one name or prefix to another, or "". */
export function validateMove(from: string, to: string): string {
  if (to === '') return 'Enter a name.';
  if (to.startsWith('/')) return 'A key does not begin with a slash.';
  if (to === from) return 'This is already its name.';
  if (from.endsWith('/') && !to.endsWith('/')) return 'The new prefix must end with a slash, too.';
  if (from.endsWith('/') && (to.startsWith(from) || from.startsWith(to))) {
    return 'One prefix contains the other: move the keys to a third prefix first.';
  }
  return '';
}

/** movePlan copies or renames a key, or all keys with a prefix. `existing` are the keys at the new place. */
export function planMove(entries: readonly KVEntry[], from: string, to: string, existing: readonly KVEntry[], rename: boolean): Plan {
  const p = emptyPlan();
  const existingByKey = new Map(existing.map(e => [e.key, e]));
  for (const e of entries) {
    const key = to + e.key.slice(from.length);
    const ops = planWrite(p, key, e.value, e.flags, existingByKey.get(key));
    if (rename) ops.push({ verb: 'delete-cas', key: e.key, index: e.index });
    if (rename && e.session) p.locked.push(e.key);
    if (ops.length > 0) p.groups.push(ops);
  }
  return p;
}

/** deletePlan deletes keys, each only if it has not changed since it was read. */
export function planDelete(entries: readonly KVEntry[]): Plan {
  const p = emptyPlan();
  p.groups = entries.map(e => [{ verb: 'delete-cas', key: e.key, index: e.index }]);
  p.locked = entries.filter(e => e.session).map(e => e.key);
  return p;
}

/**
 * inverse returns the operations that undo others, which were applied. `before` are the keys as they were, `after` the indexes of the
 * written ones. Keys that have changed since then are newer work: the operations fail and change nothing.
 */
export function invertOps(groups: readonly Op[][], before: readonly KVEntry[], after: ReadonlyMap<string, Uint>): Op[][] {
  const previous = new Map(before.map(e => [e.key, e]));
  const undo = (o: Op): Op => {
    const old = previous.get(o.key);
    const index = o.verb === 'cas' ? after.get(o.key)! : 0;
    return old ? { verb: 'cas', key: o.key, value: old.value, flags: old.flags, index } : { verb: 'delete-cas', key: o.key, index };
  };
  return groups.map(g => g.map(undo).reverse()).reverse();
}

/** Exported is a key in a file of `ctl kv export`, which has the format of Consul. */
export interface ExportedKey {
  key: string;
  value: Uint8Array;
  flags: Uint;
}

/** importPlan writes the keys of a file. */
export function planImport(keys: readonly ExportedKey[], existing: readonly KVEntry[]): Plan {
  const p = emptyPlan();
  const existingByKey = new Map(existing.map(e => [e.key, e]));
  for (const k of keys) {
    const ops = planWrite(p, k.key, k.value, k.flags, existingByKey.get(k.key));
    if (ops.length > 0) p.groups.push(ops);
  }
  return p;
}

/** exportText returns a file that `ctl kv import` reads. */
export function formatExport(entries: readonly ExportedKey[]): string {
  const rows = entries.map(
    e => `\t{\n\t\t"key": ${JSON.stringify(e.key)},\n\t\t"flags": ${e.flags},\n\t\t"value": "${encodeBase64(e.value)}"\n\t}`,
  );
  return rows.length > 0 ? `[\n${rows.join(',\n')}\n]\n` : '[]\n';
}

/** parseExport parses and validates a file completely. It throws an Error that names the entry. */
export function parseExport(text: string): ExportedKey[] {
  const syntaxError = checkSyntax('JSON', text);
  if (syntaxError) throw new Error(`line ${syntaxError.line}, column ${syntaxError.column}: ${syntaxError.text}`);
  const list: unknown = text.trim() === '' ? [] : parseJSON(text);
  if (!Array.isArray(list)) throw new Error('expected a list of {"key", "flags", "value"}');
  if (list.length === 0) throw new Error('it contains no keys');
  const seen = new Set<string>();
  return list.map((item: unknown, i) => {
    const e = (typeof item === 'object' && item !== null ? item : {}) as { key?: unknown; flags?: unknown; value?: unknown };
    if (typeof e.key !== 'string' || e.key === '') throw new Error(`entry ${i + 1} has no key`);
    const name = `entry ${i + 1} (${e.key})`;
    if (seen.has(e.key)) throw new Error(`${name}: the key occurs twice`);
    seen.add(e.key);
    const flags = e.flags ?? 0;
    if (!(typeof flags === 'bigint' || Number.isSafeInteger(flags)) || (flags as Uint) < 0 || (flags as Uint) > 0xffffffffffffffffn) {
      throw new Error(`${name}: flags must be an integer from 0 to 18446744073709551615`);
    }
    try {
      if (typeof (e.value ?? '') !== 'string') throw new Error();
      return { key: e.key, flags: flags as Uint, value: decodeBase64(e.value as string | null) };
    } catch {
      throw new Error(`${name}: the value must be base64`);
    }
  });
}
