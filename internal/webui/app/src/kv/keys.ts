// Helpers for KV key names.
/** The agent's default limit (kv_max_value_size). */
export const maxValueBytes = 512 * 1024;

/** Returns the prefix that contains a key or prefix; "" at the top level. */
export function parentPrefix(key: string): string {
  return key.slice(0, key.slice(0, -1).lastIndexOf('/') + 1);
}

/** Returns the last segment of a key, or of a prefix with its slash. */
export function baseName(key: string): string {
  return key.slice(parentPrefix(key).length);
}

/** Returns the prefixes that contain a key or prefix, outermost first. */
export function ancestorPrefixes(key: string): string[] {
  const out: string[] = [];
  for (let i = key.indexOf('/'); i >= 0 && i < key.length - 1; i = key.indexOf('/', i + 1)) out.push(key.slice(0, i + 1));
  return out;
}

/**
 * Returns the tree row to select after one was removed: a sibling key, or else the parent prefix, or ''. It never
 * returns another prefix, because the next operation would apply to everything under it.
 */
export function selectionAfterRemoval(removed: string, lines: readonly string[], at: number): string {
  const parent = parentPrefix(removed);
  const isSiblingKey = (k: string | undefined) => k !== undefined && !/[/\0]$/.test(k) && parentPrefix(k) === parent;
  return (removed.endsWith('/') ? undefined : [lines[at], lines[at - 1]].find(isSiblingKey)) ?? (lines.includes(parent) ? parent : '');
}

/** Returns why a key name is invalid, or "". */
export function validateKeyName(key: string): string {
  if (key === '') return 'Enter a name.';
  if (key.startsWith('/')) return 'A key cannot start with a slash.';
  return '';
}

const secretWords = /^(password|passwd|passphrase|token|secret|credential|apikey|privatekey)s?$/;

/** Reports whether a key's name suggests that its value is a secret. */
export function looksSecret(key: string): boolean {
  const splitWords = (part: string) =>
    part
      .replace(/([a-z\d])([A-Z])/g, '$1 $2')
      .toLowerCase()
      .split(/[^a-z\d]+/);
  return splitWords(key).some(w => secretWords.test(w)) || splitWords(baseName(key)).includes('key');
}

/** Formats a size in bytes, KiB or MiB. */
export function formatBytes(n: number): string {
  if (n === 1) return '1 byte';
  if (n < 10 * 1024) return `${n} bytes`;
  return n < 10 * 1024 * 1024 ? `${Math.floor(n / 1024)} KiB` : `${Math.floor(n / 1024 / 1024)} MiB`;
}

/** Formats a count with its noun: "1 key", "1,200 keys". */
export function pluralize(n: number, noun: string): string {
  return `${n.toLocaleString('en-GB')} ${noun}${n === 1 ? '' : 's'}`;
}

/** Lists at most three keys and counts the rest. */
export function summarizeKeys(keys: readonly string[]): string {
  return keys.length > 3 ? `${keys.slice(0, 3).join(', ')} and ${keys.length - 3} more` : keys.join(', ');
}
