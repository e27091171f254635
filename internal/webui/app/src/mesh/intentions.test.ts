import { assertEqual, test } from '../testing.ts';
import { equalSources, findSource, withSource, type IntentionsEntry } from './intentions.ts';

test('a change of one source keeps all others, with fields that the page does not know', () => {
  const e: IntentionsEntry = {
    Kind: 'service-intentions',
    Name: 'db',
    JWT: { Providers: [] },
    Sources: [
      { Name: 'a', Action: 'allow', New: 1 },
      { Name: 'a', Peer: 'x', Action: 'deny' },
      { Name: 'b', Action: 'deny' },
    ],
  };
  assertEqual(withSource(e, 'a', 'x', { Name: 'a', Peer: 'x', Action: 'allow' }), {
    ...e,
    Sources: [e.Sources![0], { Name: 'a', Peer: 'x', Action: 'allow' }, e.Sources![2]],
  });
  assertEqual(withSource(e, 'b', '', undefined).Sources, e.Sources!.slice(0, 2));
  assertEqual(withSource(e, 'c', '', { Name: 'c', Action: 'deny' }).Sources, [...e.Sources!, { Name: 'c', Action: 'deny' }]);
  assertEqual(findSource(e, 'a'), e.Sources![0]);
  assertEqual(
    [
      equalSources(e.Sources![0], { Name: 'a', Action: 'allow', Description: '' }),
      equalSources(undefined, e.Sources![0]),
      equalSources(undefined, undefined),
    ],
    [true, false, true],
  );
});
