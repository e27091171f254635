import { parseJSON } from '../api/json.ts';
import { assertEqual, test } from '../testing.ts';
import {
  addLineNumber,
  assertSameEntry,
  entryKinds,
  entryWritePermissions,
  findFieldLine,
  formatEntry,
  newEntryDocument,
  summarizeEntry,
  type ConfigEntry,
} from './entry.ts';

const entry = parseJSON(
  '{"Kind":"service-defaults","Name":"web","Protocol":"http","MaxInboundConnections":0,"Meta":{"a":"b"},"X":18446744073709551615,"Hash":12345678901234567890,"CreateIndex":4,"ModifyIndex":9}',
) as ConfigEntry;

test('a document has all fields that can be written, with exact numbers', () => {
  const text = formatEntry(entry);
  assertEqual(parseJSON(text), {
    Kind: 'service-defaults',
    Name: 'web',
    Protocol: 'http',
    MaxInboundConnections: 0,
    Meta: { a: 'b' },
    X: 18446744073709551615n,
  });
});

test('the summary names what is set', () => {
  assertEqual(summarizeEntry(entry), 'Protocol http, Meta.a b, X 18446744073709551615');
  assertEqual(summarizeEntry({ ...entry, Meta: null, X: [1, 2], Protocol: '' }), 'X 2');
});

test('an unknown field is found in the document', () => {
  const text = `{
  "Kind": "service-splitter",
  "Splits": [
    { "Weight": 50, "Headers": { "Set": { "a": "b, {" } } },
    { "Service": "web",
      "wight": 50 }
  ],
  "Wight": 1
}`;
  assertEqual(['Kind', 'Splits', 'Splits[0].Headers.Set', 'Splits[1].Wight', 'Wight', 'Splits[0].Wight'].map(path => findFieldLine(text, path)), [2, 3, 4, 6, 8, 0]);
  assertEqual(addLineNumber('invalid config key "Wight"; did you mean Weight?', text), 'Line 8: invalid config key "Wight"; did you mean Weight?');
  assertEqual(addLineNumber('Name is required', text), 'Name is required');
});

test('a document can only be written as the entry that is open', () => {
  for (const kind of Object.keys(entryKinds)) {
    const name = entryKinds[kind]!.name ?? 'web';
    assertSameEntry(newEntryDocument(kind, name), kind, name);
    assertEqual(entryWritePermissions(kind, name).length, 1);
  }
  assertSameEntry('{"kind":"mesh"}', 'mesh', 'mesh');
  for (const text of ['{"Kind":"mesh","Name":"web"}', '{"Kind":"service-defaults","Name":"api"}', '[]', 'null']) {
    let failed = false;
    try {
      assertSameEntry(text, 'service-defaults', 'web');
    } catch {
      failed = true;
    }
    assertEqual(failed, true, text);
  }
});
