// Lossless conversion between KV values and text for an editor that supports only "\n".
import { diffLines } from './diff.ts';

/** Decodes a value from the HTTP API. null is an empty value. */
export function decodeBase64(base64: string | null | undefined): Uint8Array {
  const s = atob(base64 ?? '');
  const out = new Uint8Array(s.length);
  for (let i = 0; i < s.length; i++) out[i] = s.charCodeAt(i);
  return out;
}

/** The inverse of decodeBase64. */
export function encodeBase64(bytes: Uint8Array): string {
  let s = '';
  for (let i = 0; i < bytes.length; i += 0x2000) s += String.fromCharCode(...bytes.subarray(i, i + 0x2000));
  return btoa(s);
}

/**
 * Decodes a value, keeping its byte order mark and line endings. Returns null if the value is binary: invalid UTF-8, or
 * containing a zero byte.
 */
export function decodeText(bytes: Uint8Array): string | null {
  if (bytes.includes(0)) return null;
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** Encodes text as UTF-8. */
export function encodeText(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

const byteOrderMark = '\ufeff';
const lineEnd = /\r\n|\r|\n/g;

/** Returns text as a textarea shows it: without a byte order mark, and with "\n" line endings. */
export function normalizeLineEndings(raw: string): string {
  return (raw.startsWith(byteOrderMark) ? raw.slice(1) : raw).replace(lineEnd, '\n');
}

/**
 * Restores the original's byte order mark and line endings in an edited text. If the original mixes line endings,
 * unchanged lines keep theirs and new lines get the most common one.
 */
export function restoreLineEndings(edited: string, original: string): string {
  const bom = original.startsWith(byteOrderMark) ? byteOrderMark : '';
  const ends = original.match(lineEnd) ?? [];
  const dominant = dominantLineEnding(ends);
  if (ends.every(e => e === dominant)) return bom + (dominant === '\n' ? edited : edited.replaceAll('\n', dominant));
  const before = normalizeLineEndings(original).split('\n');
  const after = edited.split('\n');
  const end: string[] = after.map(() => dominant);
  let a = 0;
  let b = 0;
  for (const c of [...diffLines(before, after), { a0: before.length, a1: 0, b0: after.length, b1: 0 }]) {
    for (; a < c.a0; a++, b++) end[b] = ends[a] ?? dominant;
    a = c.a1;
    b = c.b1;
  }
  return bom + after.map((line, i) => line + (i < after.length - 1 ? end[i] : '')).join('');
}

function dominantLineEnding(ends: readonly string[]): string {
  let best = '\n';
  let n = 0;
  for (const e of ['\n', '\r\n', '\r']) {
    const count = ends.filter(x => x === e).length;
    if (count > n) [best, n] = [e, count];
  }
  return best;
}

/**
 * Describes a value's line endings and byte order mark for the status bar. `edited` is the editor's text, which always
 * has "\n".
 */
export function describeLineEndings(raw: string, edited = raw): string {
  const found = raw.match(lineEnd) ?? ['\n'];
  const ends = new Set(/[\r\n]/.test(edited) ? found : []);
  const names: Record<string, string> = { '\n': 'LF', '\r\n': 'CRLF', '\r': 'CR' };
  const parts = [...ends].map(e => names[e]!).sort();
  const text = parts.length > 1 ? `mixed ${parts.join(', ')}` : (parts[0] ?? 'one line');
  return raw.startsWith(byteOrderMark) ? `${text}, byte order mark` : text;
}

/** Returns the size of a text in UTF-8. */
export function byteLength(text: string): number {
  let n = text.length;
  for (let i = 0; i < text.length; i++) {
    const c = text.charCodeAt(i);
    if (c < 0x80) continue;
    // Each half of a surrogate pair counts for two of its four bytes; a lone surrogate is encoded in three.
    const pair = c >= 0xd800 && c < 0xdc00 && (text.charCodeAt(i + 1) & 0xfc00) === 0xdc00;
    if (pair) {
      n += 2;
      i++;
    } else {
      n += c < 0x800 ? 1 : 2;
    }
  }
  return n;
}

/** Formats bytes as `hexdump -C` does: the offset, 16 bytes and their characters per line. */
export function formatHexDump(bytes: Uint8Array, from = 0, to = bytes.length): string[] {
  const out: string[] = [];
  for (let at = from; at < to; at += 16) {
    const row = bytes.subarray(at, Math.min(at + 16, to));
    let hex = '';
    let chars = '';
    for (let i = 0; i < 16; i++) {
      const b = row[i];
      hex += (i === 8 ? '  ' : ' ') + (b === undefined ? '  ' : b.toString(16).padStart(2, '0'));
      if (b !== undefined) chars += b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : '.';
    }
    out.push(`${at.toString(16).padStart(8, '0')} ${hex}  |${chars}|`);
  }
  return out;
}
