import { assertEqual, test } from '../testing.ts';
import {
  expiryState,
  formatGrants,
  grantNames,
  isManagement,
  parseGrants,
  tokenTitle,
  type Grants,
} from './objects.ts';

const all: Grants = {
  Policies: [{ ID: '1', Name: 'read-all' }],
  Roles: [{ ID: '2', Name: 'ops' }],
  ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }],
  NodeIdentities: [{ NodeName: 'n1', Datacenter: 'dc1' }],
  TemplatedPolicies: [{ TemplateName: 'builtin/service', TemplateVariables: { name: 'api' }, Datacenters: ['dc2'] }],
};

test('a form keeps all fields of the grants that it shows', () => {
  const text = formatGrants(all);
  assertEqual(text, 'policy read-all\nrole ops\nservice web\nnode n1 dc1\ntemplate builtin/service api');
  assertEqual(parseGrants(text, 'dc1', all), { grants: all });
  assertEqual(parseGrants(text, 'dc1').grants.ServiceIdentities, [{ ServiceName: 'web' }], 'without the old ones');
});

test('grants are read line by line, and the first wrong line is named', () => {
  const none = { Policies: [], Roles: [], ServiceIdentities: [], NodeIdentities: [], TemplatedPolicies: [] };
  assertEqual(parseGrants('  policy   a\n\nnode n2\ntemplate builtin/dns', 'dc3').grants, {
    ...none,
    Policies: [{ Name: 'a' }],
    NodeIdentities: [{ NodeName: 'n2', Datacenter: 'dc3' }],
    TemplatedPolicies: [{ TemplateName: 'builtin/dns' }],
  });
  for (const wrong of ['policy', 'policy a b', 'node a b c', 'web', 'user x'])
    assertEqual(parseGrants(`role a\n${wrong}\nrole b`, 'dc1').invalidLine, wrong);
});

test('tokens are named for people', () => {
  assertEqual(tokenTitle({ AccessorID: '4b7c9a1e-0000', Description: '' }), 'token 4b7c9a1e');
  assertEqual(tokenTitle({ AccessorID: '00000000-0000-0000-0000-000000000002', Description: '' }), 'anonymous');
  assertEqual(grantNames(all), ['ops', 'read-all', 'service web', 'node n1', 'builtin/service api']);
  assertEqual([isManagement(all), isManagement({ Policies: [{ Name: 'global-management' }] })], [false, true]);
});

test('a token is marked in its last day', () => {
  const now = Date.parse('2026-01-02T00:00:00Z');
  assertEqual(
    [undefined, '2026-01-01T23:59:59Z', '2026-01-02T23:59:59Z', '2026-01-03T00:00:00Z'].map(t => expiryState(t, now)),
    ['never', 'expired', 'soon', 'later'],
  );
});
