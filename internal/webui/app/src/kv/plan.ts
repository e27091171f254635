// Multi-key changes, planned before the first write: rename, copy, import, delete and undo.
import { parseJSON } from '../api/json.ts';
import type { Uint } from '../api/types.ts';
import { checkSyntax } from './format.ts';
import { decodeBase64, encodeBase64 } from './text.ts';

/** A key as it was read. */
export interface KVEntry {
  key: string;
  value: Uint8Array;
  flags: Uint;
  /** The ModifyIndex. */
  index: Uint;
  /** The session that holds the key's lock, or "". */
  session: string;
}

/**
 * A check-and-set operation, which succeeds only if the key is unchanged since it was read. A write with index 0
 * creates a key that must not exist; other writes and deletions require the index.
 */
export type Op =
  { verb: 'cas'; key: string; value: Uint8Array; flags: Uint; index: Uint } | { verb: 'delete-cas'; key: string; index: Uint };

/** The limits of a transaction (limits.txn_max_ops, limits.txn_max_req_len). */
export const maxTxnOps = 128;
export const maxTxnBytes = 512 * 1024;

/** A request body for PUT /v1/txn, with its operations. */
export interface Transaction {
  body: string;
  ops: Op[];
}

/** Encodes operations as a transaction. Flags keep all their digits. */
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
 * Packs atomic groups of operations into as few transactions as the limits allow. With a single transaction the whole
 * change is atomic.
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

/** A change with the effects that the user confirms. */
export interface Plan {
  groups: Op[][];
  /** The target keys: new ones, existing ones with a different value, and those that need no write. */
  created: string[];
  overwritten: KVEntry[];
  unchanged: string[];
  /** The keys that lose their lock. */
  locked: string[];
}

function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((x, i) => x === b[i]);
}

/** Records a write in the plan and returns its operations: none if the key already has this value. */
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

/** Returns why keys cannot be copied or renamed from one name or prefix to another, or "". */
export function validateMove(from: string, to: string): string {
  if (to === '') return 'Enter a name.';
  if (to.startsWith('/')) return 'A key cannot start with a slash.';
  if (to === from) return 'Enter a different name.';
  if (from.endsWith('/') && !to.endsWith('/')) return 'The new prefix must end with a slash.';
  if (from.endsWith('/') && (to.startsWith(from) || from.startsWith(to))) {
    return 'The source and destination prefixes overlap. Move the keys to a temporary prefix first.';
  }
  return '';
}

/** Plans copying or renaming a key, or all keys with a prefix. `existing` are the keys at the destination. */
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

/** Plans deleting keys, each only if it is unchanged since it was read. */
export function planDelete(entries: readonly KVEntry[]): Plan {
  const p = emptyPlan();
  p.groups = entries.map(e => [{ verb: 'delete-cas', key: e.key, index: e.index }]);
  p.locked = entries.filter(e => e.session).map(e => e.key);
  return p;
}

/**
 * Returns the operations that undo applied ones. `before` holds the keys' previous state, `after` the indexes of the
 * written keys. If a key has changed since, the operations fail and change nothing.
 */
export function invertOps(groups: readonly Op[][], before: readonly KVEntry[], after: ReadonlyMap<string, Uint>): Op[][] {
  const previous = new Map(before.map(e => [e.key, e]));
  const invertOp = (o: Op): Op => {
    const old = previous.get(o.key);
    const index = o.verb === 'cas' ? after.get(o.key)! : 0;
    return old ? { verb: 'cas', key: o.key, value: old.value, flags: old.flags, index } : { verb: 'delete-cas', key: o.key, index };
  };
  return groups.map(g => g.map(invertOp).reverse()).reverse();
}

/** A key in a `ctl kv export` file, which has Consul's format. */
export interface ExportedKey {
  key: string;
  value: Uint8Array;
  flags: Uint;
}

/** Plans writing the keys from a file. */
export function planImport(keys: readonly ExportedKey[], existing: readonly KVEntry[]): Plan {
  const p = emptyPlan();
  const existingByKey = new Map(existing.map(e => [e.key, e]));
  for (const k of keys) {
    const ops = planWrite(p, k.key, k.value, k.flags, existingByKey.get(k.key));
    if (ops.length > 0) p.groups.push(ops);
  }
  return p;
}

/** Formats keys as a file that `ctl kv import` reads. */
export function formatExport(entries: readonly ExportedKey[]): string {
  const rows = entries.map(
    e => `\t{\n\t\t"key": ${JSON.stringify(e.key)},\n\t\t"flags": ${e.flags},\n\t\t"value": "${encodeBase64(e.value)}"\n\t}`,
  );
  return rows.length > 0 ? `[\n${rows.join(',\n')}\n]\n` : '[]\n';
}

/** Parses and validates a whole export file. Throws an Error that names the invalid entry. */
export function parseExport(text: string): ExportedKey[] {
  const syntaxError = checkSyntax('JSON', text);
  if (syntaxError) throw new Error(`line ${syntaxError.line}, column ${syntaxError.column}: ${syntaxError.text}`);
  const list: unknown = text.trim() === '' ? [] : parseJSON(text);
  if (!Array.isArray(list)) throw new Error('expected a list of {"key", "flags", "value"}');
  if (list.length === 0) throw new Error('the file contains no keys');
  const seen = new Set<string>();
  return list.map((item: unknown, i) => {
    const e = (typeof item === 'object' && item !== null ? item : {}) as { key?: unknown; flags?: unknown; value?: unknown };
    if (typeof e.key !== 'string' || e.key === '') throw new Error(`entry ${i + 1}: missing key`);
    const name = `entry ${i + 1} (${e.key})`;
    if (seen.has(e.key)) throw new Error(`${name}: duplicate key`);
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
