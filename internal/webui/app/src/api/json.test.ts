import { assertEqual, test } from '../testing.ts';
import { parseJSON, stringifyJSON } from './json.ts';

test('large integers stay exact', () => {
  const text = '{"a":18446744073709551615,"b":[-9007199254740993,9007199254740991],"c":"18446744073709551615","d":0.30000000000000004}';
  const got = parseJSON(text);
  assertEqual([got.a === 18446744073709551615n, got.b[0] === -9007199254740993n, got.b[1], got.c, got.d], [true, true, 9007199254740991, '18446744073709551615', 0.30000000000000004]);
  assertEqual(stringifyJSON(got) === text, true, stringifyJSON(got));
});
