// Unit tests for the KV helpers.
import { diffLines, unifiedDiff } from './diff.ts';
import { newDraft, rebaseDraft, type Draft, type KeyState } from './drafts.ts';
import { checkSyntax, guessFormat, indentJSON, type Format } from './format.ts';
import { ancestorPrefixes, baseName, looksSecret, parentPrefix, selectionAfterRemoval } from './keys.ts';
import { equalLines, mergedLines, mergeThreeWay, resolveWithSides } from './merge.ts';
import {
  formatExport,
  invertOps,
  maxTxnBytes,
  parseExport,
  planImport,
  planMove,
  splitIntoTransactions,
  type KVEntry,
  type Op,
} from './plan.ts';
import {
  byteLength,
  decodeBase64,
  decodeText,
  describeLineEndings,
  encodeBase64,
  encodeText,
  formatHexDump,
  normalizeLineEndings,
  restoreLineEndings,
} from './text.ts';
import { parseJSON, stringifyJSON } from '../api/json.ts';
import { assertEqual as equalJSON, seededRandom, test } from '../testing.ts';
import type { Uint } from '../api/types.ts';

/** Compares a result and shows the input on failure. */
const assertEqualFor = (got: unknown, want: unknown, input: unknown) => equalJSON(got, want, stringifyJSON(input));

/** Returns the lines after some random insertions, deletions and replacements. */
function editRandomly(r: (n: number) => number, lines: string[], mark: string): string[] {
  const out = [...lines];
  for (let n = r(5); n > 0; n--) {
    const added = Array.from({ length: r(3) }, () => (r(4) === 0 ? 'common' : `${mark}${r(20)}`));
    out.splice(r(out.length + 1), r(3), ...added);
  }
  return out;
}

const randomLines = (r: (n: number) => number, maxCount: number) => Array.from({ length: r(maxCount) }, () => `line ${r(6)}`);

test('changes turn the first text into the second', () => {
  const r = seededRandom(1);
  for (let i = 0; i < 3000; i++) {
    const a = randomLines(r, 12);
    const b = r(3) === 0 ? randomLines(r, 12) : editRandomly(r, a, 'new ');
    const out = [...a];
    for (const c of diffLines(a, b).reverse()) out.splice(c.a0, c.a1 - c.a0, ...b.slice(c.b0, c.b1));
    assertEqualFor(out, b, a);
  }
});

test('changes are the shortest', () => {
  const r = seededRandom(2);
  for (let i = 0; i < 1000; i++) {
    const a = randomLines(r, 9), b = randomLines(r, 9);
    const common = (x: number, y: number): number =>
      x === a.length || y === b.length ? 0 : a[x] === b[y] ? 1 + common(x + 1, y + 1) : Math.max(common(x + 1, y), common(x, y + 1));
    const edits = diffLines(a, b).reduce((n, c) => n + c.a1 - c.a0 + c.b1 - c.b0, 0);
    assertEqualFor(edits, a.length + b.length - 2 * common(0, 0), [a, b]);
  }
});

test('after a deletion no other prefix is selected', () => {
  const lines = ['app/', 'app/db/', 'app/db/host', 'app/one', 'app/two', 'secret/', 'zone'];
  const after = (removed: string) => selectionAfterRemoval(removed, lines.filter(k => !k.startsWith(removed)), lines.indexOf(removed));
  assertEqualFor(lines.map(after), ['', 'app/', 'app/db/', 'app/two', 'app/one', '', ''], lines);
  assertEqualFor(selectionAfterRemoval('app/one', ['secret/', 'zone'], 1), '', 'the last key of a prefix');
});

test('a comparison hides distant common lines', () => {
  const a = Array.from({ length: 20 }, (_, i) => `${i}`);
  assertEqualFor(unifiedDiff(a, a.with(10, 'x'), 1), [
    { mark: '…', hidden: 9 }, { mark: ' ', text: '9' }, { mark: '-', text: '10' }, { mark: '+', text: 'x' }, { mark: ' ', text: '11' }, { mark: '…', hidden: 8 },
  ], 'x');
  assertEqualFor(unifiedDiff(a, a), [], 'equal');
});

test('a merge contains all three texts', () => {
  const r = seededRandom(3);
  for (let i = 0; i < 5000; i++) {
    const base = randomLines(r, 15), mine = editRandomly(r, base, 'mine '), theirs = editRandomly(r, base, 'theirs ');
    const parts = mergeThreeWay(base, mine, theirs);
    const input = { base, mine, theirs };
    assertEqualFor(parts.flatMap(p => p.base), base, input);
    assertEqualFor(parts.flatMap(p => p.mine), mine, input);
    assertEqualFor(parts.flatMap(p => p.theirs), theirs, input);
  }
});

test('a merge loses no line', () => {
  const r = seededRandom(4);
  const count = (lines: string[], line: string) => lines.filter(l => l === line).length;
  for (let i = 0; i < 5000; i++) {
    const base = randomLines(r, 15).map((l, i) => `${l}, ${i}`), mine = editRandomly(r, base, 'mine '), theirs = editRandomly(r, base, 'theirs ');
    const parts = mergeThreeWay(base, mine, theirs);
    const all = mergedLines(parts, parts.map(p => resolveWithSides(p, true, true)))!;
    const input = { base, mine, theirs, all };
    for (const line of new Set([...mine, ...theirs])) {
      const before = count(base, line);
      // A line that one side added must be present, and so must a base line unless one side deleted it.
      const minCount = before === 0 ? Math.max(count(mine, line), count(theirs, line)) : Math.min(count(mine, line), count(theirs, line));
      if (count(all, line) < minCount) throw new Error(`${JSON.stringify(input)}: the line ${line} was lost`);
    }
    for (const p of parts) if (p.kind === 'conflict' && equalLines(p.mine, p.theirs)) throw new Error(`${JSON.stringify(input)}: equal changes conflict`);
  }
});

test('a merge is the same from both sides', () => {
  const r = seededRandom(5);
  for (let i = 0; i < 2000; i++) {
    const base = randomLines(r, 15), mine = editRandomly(r, base, 'mine '), theirs = editRandomly(r, base, 'theirs ');
    const swapped = mergeThreeWay(base, theirs, mine).map(p => ({ ...p, kind: p.kind === 'mine' ? 'theirs' : p.kind === 'theirs' ? 'mine' : p.kind, mine: p.theirs, theirs: p.mine }));
    assertEqualFor(mergeThreeWay(base, mine, theirs), swapped, { base, mine, theirs });
  }
});

test('a merge joins distant changes and leaves close ones to choose', () => {
  const base = ['a', 'b', 'c', 'd', 'e'];
  assertEqualFor(mergedLines(mergeThreeWay(base, base.with(0, 'A'), base.with(4, 'E'))), ['A', 'b', 'c', 'd', 'E'], 'distant');
  assertEqualFor(mergedLines(mergeThreeWay(base, base.with(1, 'X'), base.with(1, 'X'))), ['a', 'X', 'c', 'd', 'e'], 'equal');
  assertEqualFor(mergedLines(mergeThreeWay(base, base.with(1, 'B'), base.with(2, 'C'))), ['a', 'B', 'C', 'd', 'e'], 'adjacent');
  assertEqualFor(mergedLines(mergeThreeWay(base, base.toSpliced(1, 1, 'B', 'B2'), base.with(2, 'C'))), null, 'adjacent, and one is longer');
  const parts = mergeThreeWay(base, base.with(1, 'M'), base.with(1, 'T'));
  const at = parts.findIndex(p => p.kind === 'conflict');
  const choice = (theirs: boolean, mine: boolean) => mergedLines(parts, parts.map((p, i) => (i === at ? resolveWithSides(p, theirs, mine) : undefined)));
  assertEqualFor([choice(true, false), choice(false, true), choice(true, true), choice(false, false)].map(l => l!.join('')), ['aTcde', 'aMcde', 'aTMcde', 'acde'], 'choices');
});

test('an unchanged text keeps its bytes', () => {
  const r = seededRandom(6);
  const pieces = ['\n', '\r\n', '\r', 'a', 'ß', '😀', '', 'b'];
  for (let i = 0; i < 5000; i++) {
    const raw = (r(5) === 0 ? '\ufeff' : '') + Array.from({ length: r(12) }, () => pieces[r(pieces.length)]).join('');
    assertEqualFor(restoreLineEndings(normalizeLineEndings(raw), raw), raw, raw);
    assertEqualFor(decodeText(encodeText(raw)), raw, raw);
    assertEqualFor(byteLength(raw), encodeText(raw).length, raw);
  }
  assertEqualFor(byteLength('\ud800a\udc00'), encodeText('\ud800a\udc00').length, 'single surrogates');
});

test('edited texts keep their line ends', () => {
  for (const [raw, text, want] of [
    ['a\r\nb\r\n', 'a\nc\nb\n', 'a\r\nc\r\nb\r\n'],
    ['a\r\nb\nc\n', 'a\nx\nb\nc\n', 'a\r\nx\nb\nc\n'],
    ['\ufeffa', 'b\nc', '\ufeffb\nc'],
    ['', 'a\n', 'a\n'],
    ['a\r\nb', 'a', 'a'],
  ] as const) assertEqualFor(restoreLineEndings(text, raw), want, [raw, text]);
  assertEqualFor(['a', 'a\n', 'a\r\n', 'a\r\nb\n', '\ufeffa\n'].map(raw => describeLineEndings(raw)), ['one line', 'LF', 'CRLF', 'mixed CRLF, LF', 'LF, byte order mark'], 'names');
  assertEqualFor([describeLineEndings('a', 'a\nb'), describeLineEndings('', 'a\nb'), describeLineEndings('a\r\nb', 'a\nb\nc'), describeLineEndings('a\nb', 'ab')], ['LF', 'LF', 'CRLF', 'one line'], 'while the text is edited');
});

test('bytes that are not text are recognized', () => {
  for (const bytes of [[0xff], [0x61, 0], [0xc3], [0xed, 0xa0, 0x80]]) assertEqualFor(decodeText(new Uint8Array(bytes)), null, bytes);
  const all = Uint8Array.from({ length: 70_000 }, (_, i) => i * 7);
  assertEqualFor(encodeBase64(decodeBase64(encodeBase64(all))), encodeBase64(all), 'all');
  assertEqualFor(formatHexDump(encodeText('0123456789abcdef\n')), [
    '00000000  30 31 32 33 34 35 36 37  38 39 61 62 63 64 65 66  |0123456789abcdef|',
    `00000010  0a${' '.repeat(47)} |.|`,
  ], 'hex');
});

test('formats are guessed', () => {
  for (const [key, text, want] of [
    ['a', '{"a": 1}', 'JSON'], ['a', '{\n  "a": 1\n}', 'JSON'], ['a', '[1, 2]', 'JSON'], ['a', '[]', 'JSON'], ['a', '{{ key "b" }}', 'text'],
    ['a', 'a: 1\nb:\n  - c\n  - d\n', 'YAML'], ['a', '---\na: 1\n', 'YAML'], ['a', 'http://example.com', 'text'], ['a', 'a: 1', 'text'],
    ['a', '[server]\nport = 1\n', 'TOML'], ['a', '# x\na = 1\n[[b]]\nc = 2\n', 'TOML'],
    ['a', 'service "web" {\n  port = 80\n}\n', 'HCL'], ['a', 'server {\n  listen 80;\n}\n', 'text'],
    ['a', '10', 'text'], ['a', '', 'text'], ['a.json', 'x', 'JSON'], ['a.YML', '', 'YAML'], ['a.conf', '{}', 'text'],
  ] as const) assertEqualFor(guessFormat(key, text), want, [key, text]);
});

test('the position of an error is reported', () => {
  for (const [format, text, want] of [
    ['JSON', '{"a": 1,\n "b": }', [2, 7]], ['JSON', '{"a": 1,\n}', [2, 1]], ['JSON', '{"a" 1}', [1, 6]], ['JSON', "{'a': 1}", [1, 2]],
    ['JSON', '["ä", tru]', [1, 7]], ['JSON', '[1, 2', [1, 6]], ['JSON', '{"a": "b\n"}', [1, 7]], ['JSON', '{} x', [1, 4]], ['JSON', '["\\x"]', [1, 3]],
    ['JSON', '['.repeat(50_000), [1, 50_001]], ['JSON', '[01]', [1, 2]], ['JSON', '[1,]', [1, 4]],
    ['YAML', 'a:\n\tb: 1', [2, 1]], ['HCL', 'a {\n  b = "x\n}', [2, 7]], ['HCL', 'a {\n', [1, 3]], ['HCL', 'a = [1)', [1, 7]], ['TOML', 'a = """\nb', [1, 5]],
  ] as [Format, string, [number, number]][]) {
    const f = checkSyntax(format, text);
    assertEqualFor(f && [f.line, f.column], want, [format, text.slice(0, 40), f?.text]);
  }
});

test('correct documents have no error', () => {
  for (const [format, text] of [
    ['JSON', ' {"a": [1, -2.5e3, "\\u00e4\\n", {}, []], "b": null} '], ['JSON', ''], ['JSON', '1'],
    ['YAML', 'a: |\n  x\n\ty\nb: {c: [1]}\n'], ['YAML', 'run: |\n  all:\n  \tcc: x\n'], ['HCL', 'a = "${b["c"]}" # }\nd = <<EOT\n}}}"\nEOT\n/* { */ // (\n'],
    ['TOML', "a = '\\'\nb = '''\n'x''''\nc = \"\\\"\" # [\n[d]\n"],
  ] as [Format, string][]) assertEqualFor(checkSyntax(format, text), null, [format, text]);
});

test('the JSON checker agrees with the parser', () => {
  const r = seededRandom(7);
  const pieces = ['{', '}', '[', ']', ',', ':', '"a"', '"', '1', '-', 'true', ' ', '\n', '0.', 'e1', '\\'];
  for (let i = 0; i < 5000; i++) {
    const text = Array.from({ length: 1 + r(8) }, () => pieces[r(pieces.length)]).join('');
    let valid = text.trim() === '';
    try {
      JSON.parse(text);
      valid = true;
    } catch {
      // valid remains false.
    }
    assertEqualFor(checkSyntax('JSON', text) === null, valid, text);
  }
});

test('JSON is indented without changing its values', () => {
  assertEqualFor(indentJSON('{"a":[1,{"b":18446744073709551615}],"c":{},"d":[ ],"e":"{,:"}'),
    '{\n  "a": [\n    1,\n    {\n      "b": 18446744073709551615\n    }\n  ],\n  "c": {},\n  "d": [],\n  "e": "{,:"\n}', 'pretty');
  assertEqualFor([indentJSON('{'), indentJSON('1'), indentJSON('["["]')], [null, '1', '[\n  "["\n]'], 'others');
});

test('keys have parents', () => {
  assertEqualFor(['a', 'a/', 'a/b', 'a/b/', 'a//b', '/'].map(parentPrefix), ['', '', 'a/', 'a/', 'a//', ''], 'parent');
  assertEqualFor(['a', 'a/b', 'a/b/'].map(baseName), ['a', 'b', 'b/'], 'leaf');
  assertEqualFor(ancestorPrefixes('a/b//c'), ['a/', 'a/b/', 'a/b//'], 'above');
  assertEqualFor(ancestorPrefixes('a/b/'), ['a/'], 'above a prefix');
});

test('names of secrets are recognized', () => {
  const secret = ['db/password', 'app/API_KEY', 'app/apiToken', 'secrets/db/url', 'tls/server.key', 'auth-token'];
  const open = ['monkey', 'keys/list', 'tokenizer/mode', 'config/limit', 'keyboard', 'key/value'];
  assertEqualFor([...secret, ...open].filter(looksSecret), secret, 'all');
});

test('renaming keeps what belongs together in one transaction', () => {
  const entries = Array.from({ length: 200 }, (_, i): KVEntry => ({ key: `a/${i}`, value: encodeText(`${i}`), flags: 0, index: i + 1, session: '' }));
  const existing: KVEntry[] = [{ ...entries[0]!, key: 'b/0', index: 900 }, { ...entries[1]!, key: 'b/1', value: encodeText('x'), index: 901 }];
  const p = planMove(entries, 'a/', 'b/', existing, true);
  assertEqualFor([p.unchanged, p.overwritten.map(e => e.key), p.created.length], [['b/0'], ['b/1'], 198], 'plan');
  const all = splitIntoTransactions(p.groups);
  assertEqualFor(all.map(t => t.ops.length), [127, 128, 128, 16], 'sizes');
  const ops = all.flatMap(t => t.ops);
  assertEqualFor(ops.slice(0, 3), [{ verb: 'delete-cas', key: 'a/0', index: 1 }, { verb: 'cas', key: 'b/1', value: encodeText('1'), flags: 0, index: 901 }, { verb: 'delete-cas', key: 'a/1', index: 2 }], 'first');
});

test('transactions stay below the limit of their size', () => {
  const groups = Array.from({ length: 10 }, (_, i): Op[] => [{ verb: 'cas', key: `${i}`, value: new Uint8Array(100_000), flags: 2n ** 64n - 1n, index: 0 }]);
  const all = splitIntoTransactions(groups);
  for (const t of all) if (t.body.length > maxTxnBytes) throw new Error(`a body has ${t.body.length} bytes`);
  assertEqualFor(all.flatMap(t => parseJSON(t.body)).map((o: any) => [o.KV.Key, o.KV.Flags]), groups.map((_, i) => [`${i}`, 2n ** 64n - 1n]), 'operations');
});

test('undoing a change restores everything', () => {
  const r = seededRandom(8);
  for (let i = 0; i < 500; i++) {
    let index = 100;
    const store = new Map<string, KVEntry>();
    const entry = (key: string, value: Uint8Array): KVEntry => ({ key, value, flags: 0, index: ++index, session: '' });
    for (const key of ['a/1', 'a/2', 'a/3', 'b/1', 'b/2', 'b/4']) if (r(2)) store.set(key, entry(key, encodeText(`${r(3)}`)));
    const written = new Map<string, Uint>();
    const apply = (groups: Op[][]) => {
      for (const o of groups.flat()) {
        assertEqualFor(store.get(o.key)?.index ?? 0, o.index, [o, 'index']);
        if (o.verb === 'delete-cas') store.delete(o.key);
        else store.set(o.key, entry(o.key, o.value)), written.set(o.key, index);
      }
    };
    const values = () => [...store.values()].map(e => `${e.key}=${decodeText(e.value)}`).sort();
    const before = [...store.values()], was = values();
    const p = planMove(before.filter(e => e.key.startsWith('a/')), 'a/', 'b/', before, r(2) === 0);
    apply(p.groups);
    apply(invertOps(p.groups, before, written));
    assertEqualFor(values(), was, p);
  }
});

test('an export can be imported', () => {
  const keys = [{ key: 'a"b', flags: 18446744073709551615n, value: new Uint8Array([0, 255]) }, { key: 'ü/', flags: 0, value: new Uint8Array() }];
  assertEqualFor(parseExport(formatExport(keys)), keys, 'keys');
  const existing: KVEntry[] = [{ ...keys[0]!, index: 3, session: '' }];
  const p = planImport(keys, existing);
  assertEqualFor([p.unchanged, p.created, p.groups.length], [['a"b'], ['ü/'], 1], 'plan');
});

test('invalid files are rejected', () => {
  for (const [text, want] of [
    ['', 'the file contains no keys'], ['[]', 'the file contains no keys'], ['{}', 'expected a list'], ['[\n{"key": }]', 'line 2, column 9'], ['[{}]', 'entry 1: missing key'],
    ['[{"key": "a"}, {"key": "a"}]', 'entry 2 (a): duplicate key'], ['[{"key": "a", "flags": -1}]', 'flags must be'],
    ['[{"key": "a", "flags": 18446744073709551616}]', 'flags must be'], ['[{"key": "a", "value": "%"}]', 'base64'], ['[{"key": "a", "value": 1}]', 'base64'],
  ] as const) {
    let got = 'no error';
    try {
      parseExport(text);
    } catch (e) {
      got = (e as Error).message;
    }
    if (!got.includes(want)) throw new Error(`${text}: got ${got}, want ${want}`);
  }
});

test('a draft is rebased until another writer changes the value', () => {
  const now = (text: string | null, index: number, flags = 0): KeyState => ({ exists: index > 0, text, flags, index });
  const read = newDraft(now('a\r\nb', 5)), typed = { ...read, text: 'a\nc' }, fresh = { ...newDraft(now(null, 0)), text: 'new' };
  const at = (d: Draft | null) => d && [d.text, d.base, d.index];
  assertEqualFor(at(rebaseDraft(typed, now('a\r\nb', 6))), ['a\nc', 'a\r\nb', 6], 'locked in the meantime');
  assertEqualFor(at(rebaseDraft(typed, now('x', 6))), null, 'another value');
  assertEqualFor(at(rebaseDraft(typed, now('a\r\nb', 6, 1))), null, 'other flags');
  assertEqualFor(at(rebaseDraft(typed, now(null, 0))), null, 'deleted');
  assertEqualFor(at(rebaseDraft(typed, now(null, 6))), null, 'no longer text');
  assertEqualFor(at(rebaseDraft(typed, now('a\nc', 6))), ['a\nc', 'a\nc', 6], 'the same change');
  assertEqualFor(at(rebaseDraft({ ...typed, text: 'a\ncd' }, now('a\r\nc', 6), 'a\r\nc')), ['a\ncd', 'a\r\nc', 6], 'typed while it was saved');
  assertEqualFor(at(rebaseDraft(read, now('x', 6))), ['x', 'x', 6], 'nothing typed yet');
  assertEqualFor(at(rebaseDraft(fresh, now(null, 0))), ['new', null, 0], 'a new key');
  assertEqualFor(at(rebaseDraft(fresh, now('other', 7))), null, 'created by another writer');
});
