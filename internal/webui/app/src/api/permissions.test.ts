import { assertEqual, seededRandom, test } from '../testing.ts';
import {
  formatPermission,
  parseMissingPermission,
  PermissionCache,
  policyRuleFor,
  type Permission,
} from './permissions.ts';

test('rules give the permission that they are named for', () => {
  const cases: [Permission, string][] = [
    [{ resource: 'key', name: 'app/colour', access: 'write' }, 'key "app/colour" { policy = "write" }'],
    [{ resource: 'key', name: 'app/', access: 'write' }, 'key_prefix "app/" { policy = "write" }'],
    [{ resource: 'key', name: 'a"b\\', access: 'read' }, 'key "a\\"b\\\\" { policy = "read" }'],
    [{ resource: 'key', name: 'app', access: 'list' }, 'key_prefix "app" { policy = "list" }'],
    [{ resource: 'service', access: 'read' }, 'service_prefix "" { policy = "read" }'],
    [{ resource: 'operator', access: 'write' }, 'operator = "write"'],
    [{ resource: 'intention', name: 'db', access: 'write' }, 'service "db" { policy = "read", intentions = "write" }'],
    [{ resource: 'intention', name: '*', access: 'write' }, 'service_prefix "" { policy = "read", intentions = "write" }'],
  ];
  for (const [permission, rule] of cases) assertEqual(policyRuleFor(permission), rule, formatPermission(permission));
  assertEqual(policyRuleFor({ resource: 'service', name: 'web', access: 'read' }, true), 'service_prefix "web" { policy = "read" }');
});

test('the missing permission is parsed from ACL errors', () => {
  const prefix = "Permission denied: token with AccessorID 'x' lacks permission ";
  assertEqual(parseMissingPermission(`${prefix}'key:write' on "app/\\"x"`), { resource: 'key', name: 'app/"x', access: 'write' });
  assertEqual(parseMissingPermission(`${prefix}'operator:read'`), { resource: 'operator', name: '', access: 'read' });
  assertEqual(parseMissingPermission(`${prefix}'key:write' on "\\x00"`), undefined, 'an escape of Go');
  assertEqual(parseMissingPermission('Permission denied'), undefined);
});

const nextTick = () => new Promise(done => setTimeout(done));
const keyWrite = (name: string): Permission => ({ resource: 'key', name, access: 'write' });

test('lookups in one tick are batched and deduplicated', async () => {
  const batches: string[][] = [];
  let changes = 0;
  const cache = new PermissionCache(async permissions => (batches.push(permissions.map(formatPermission)), permissions.map(n => ({ allow: n.name !== 'b' }))), () => changes++);
  assertEqual([cache.isDenied(keyWrite('a')), cache.isDenied(keyWrite('b')), cache.isDenied(keyWrite('b')), cache.isKnown(keyWrite('a'))], [false, false, false, false], 'before the response');
  await nextTick();
  assertEqual([cache.isDenied(keyWrite('a')), cache.isDenied(keyWrite('b')), cache.isKnown(keyWrite('a'))], [false, true, true]);
  await nextTick();
  assertEqual(batches, [['key:write a', 'key:write b']]);
  assertEqual(changes, 1);
});

test('decisions are refreshed, and a failed request changes nothing', async () => {
  let now = 0, respond: (() => { allow: boolean }[]) = () => [{ allow: false }], changes = 0;
  const cache = new PermissionCache(async () => respond(), () => changes++, () => now);
  cache.isDenied(keyWrite('a'));
  await nextTick();
  respond = () => {
    throw new Error('no server');
  };
  now = 60_000;
  assertEqual(cache.isDenied(keyWrite('a')), true, 'the old decision while the new one is in flight');
  await nextTick();
  assertEqual([cache.isDenied(keyWrite('a')), changes], [true, 1]);
  respond = () => [{ allow: true }];
  now = 120_000;
  cache.isDenied(keyWrite('a'));
  await nextTick();
  assertEqual([cache.isDenied(keyWrite('a')), changes], [false, 2]);
});

test('no ACL error makes the parser throw', () => {
  const r = seededRandom(1), letters = ['lacks permission \'', 'key', ':', 'write', '\'', ' on "', '\\', '"', 'a', '/'];
  for (let i = 0; i < 2000; i++) parseMissingPermission(Array.from({ length: r(12) }, () => letters[r(letters.length)]).join(''));
});
