import { assertEqual, test } from '../testing.ts';
import { uiRoot } from '../ui/router.ts';
import { token } from './session.ts';

test('a tab takes a token only as the reply to its own request', async () => {
  if (!globalThis.document) return; // without a page there are no other tabs
  const [other, last] = [new BroadcastChannel(`ctl-token ${uiRoot}`), new BroadcastChannel(`ctl-token ${uiRoot}`)];
  const received = new Promise(done => (last.onmessage = done));
  other.postMessage({ have: 'secret', asked: 1 });
  await received;
  assertEqual(token.value, '');
  other.close();
  last.close();
});
