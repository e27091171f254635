// Names of keys: in addresses of the page, in paths of the HTTP API, and as signs of a secret.
/** maxValueBytes is the default limit of the agent (kv_max_value_size). */
export const maxValueBytes = 512 * 1024;

/** parent returns the prefix that contains a key or prefix, "" at the top. */
export function parentPrefix(key: string): string {
  return key.slice(0, key.slice(0, -1).lastIndexOf('/') + 1);
}

/** leaf returns the last part of a key, or of a prefix with its slash. */
export function baseName(key: string): string {
  return key.slice(parentPrefix(key).length);
}

/** above returns the prefixes that contain a key or prefix, the outermost first. */
export function ancestorPrefixes(key: string): string[] {
  const out: string[] = [];
  for (let i = key.indexOf('/'); i >= 0 && i < key.length - 1; i = key.indexOf('/', i + 1)) out.push(key.slice(0, i + 1));
  return out;
}

/**
 * neighbour returns the line of the tree that is selected after another one has disappeared: a key beside it, or else the prefix that
 * contained it. It never returns another prefix, because the next act would be for everything below that. '' is none.
 */
export function selectionAfterRemoval(removed: string, lines: readonly string[], at: number): string {
  const parent = parentPrefix(removed);
  const isSiblingKey = (k: string | undefined) => k !== undefined && !/[/\0]$/.test(k) && parentPrefix(k) === parent;
  return (removed.endsWith('/') ? undefined : [lines[at], lines[at - 1]].find(isSiblingKey)) ?? (lines.includes(parent) ? parent : '');
}

/** nameFault returns why a key cannot have this name, or "". */
export function validateKeyName(key: string): string {
  if (key === '') return 'Enter a name.';
  if (key.startsWith('/')) return 'A key does not begin with a slash.';
  return '';
}

const secretWords = /^(password|passwd|passphrase|token|secret|credential|apikey|privatekey)s?$/;

/** looksSecret returns whether the name of a key suggests that its value is a secret. */
export function looksSecret(key: string): boolean {
  const words = (part: string) =>
    part
      .replace(/([a-z\d])([A-Z])/g, '$1 $2')
      .toLowerCase()
      .split(/[^a-z\d]+/);
  return words(key).some(w => secretWords.test(w)) || words(baseName(key)).includes('key');
}

/** size formats a number of bytes. */
export function formatBytes(n: number): string {
  if (n === 1) return '1 byte';
  if (n < 10 * 1024) return `${n} bytes`;
  return n < 10 * 1024 * 1024 ? `${Math.floor(n / 1024)} KiB` : `${Math.floor(n / 1024 / 1024)} MiB`;
}

/** plural returns a number with a noun. */
export function pluralize(n: number, noun: string): string {
  return `${n.toLocaleString('en-GB')} ${noun}${n === 1 ? '' : 's'}`;
}

/** firstOf names at most three keys. */
export function summarizeKeys(keys: readonly string[]): string {
  return keys.length > 3 ? `${keys.slice(0, 3).join(', ')} and ${keys.length - 3} more` : keys.join(', ');
}
