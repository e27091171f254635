// Values as text for an editor that only knows "\n", and back to the same bytes.
import { diffLines } from './diff.ts';

/** bytesOf decodes base64, the form of values in the HTTP API. null is an empty value. */
export function decodeBase64(base64: string | null | undefined): Uint8Array {
  const s = atob(base64 ?? '');
  const out = new Uint8Array(s.length);
  for (let i = 0; i < s.length; i++) out[i] = s.charCodeAt(i);
  return out;
}

/** base64Of is the reverse of bytesOf. */
export function encodeBase64(bytes: Uint8Array): string {
  let s = '';
  for (let i = 0; i < bytes.length; i += 0x2000) s += String.fromCharCode(...bytes.subarray(i, i + 0x2000));
  return btoa(s);
}

/**
 * textOf decodes a value, with its byte order mark and line ends unchanged. It returns null if the value is not text: if it
 * is not valid UTF-8 or contains a zero byte.
 */
export function decodeText(bytes: Uint8Array): string | null {
  if (bytes.includes(0)) return null;
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** encode returns the bytes of a text. */
export function encodeText(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

const byteOrderMark = '\ufeff';
const lineEnd = /\r\n|\r|\n/g;

/** editable returns a text as a textarea shows it: without a byte order mark, and with "\n" at the end of each line. */
export function normalizeLineEndings(raw: string): string {
  return (raw.startsWith(byteOrderMark) ? raw.slice(1) : raw).replace(lineEnd, '\n');
}

/**
 * restored returns an edited text with the byte order mark and the line ends of the original. If the original mixes line ends,
 * unchanged lines keep theirs, and new lines have the one that is used most.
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
 * lineEnds names the line ends of a value for the status line, with what else an editor does not show. `edited` is the text in the
 * editor, which always has "\n".
 */
export function describeLineEndings(raw: string, edited = raw): string {
  const found = raw.match(lineEnd) ?? ['\n'];
  const ends = new Set(/[\r\n]/.test(edited) ? found : []);
  const names: Record<string, string> = { '\n': 'LF', '\r\n': 'CRLF', '\r': 'CR' };
  const parts = [...ends].map(e => names[e]!).sort();
  const text = parts.length > 1 ? `mixed ${parts.join(', ')}` : (parts[0] ?? 'one line');
  return raw.startsWith(byteOrderMark) ? `${text}, byte order mark` : text;
}

/** byteLength returns the size of a text in UTF-8. */
export function byteLength(text: string): number {
  let n = text.length;
  for (let i = 0; i < text.length; i++) {
    const c = text.charCodeAt(i);
    if (c < 0x80) continue;
    // Each half of a pair of surrogates counts two of the four bytes; a half without its other is encoded in three.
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

/** hexLines returns lines with the position, 16 bytes and their characters, as `hexdump -C` prints them. */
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
