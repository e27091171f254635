// The screen registry. It lists only screens that exist, so the menu has no dead entries.
import type { Screen } from '../ui/screen.ts';

/** The ACL screens share most of their code, so they are bundled together. */
const loadACLScreen = async (name: 'Tokens' | 'TokenScreen' | 'Policies' | 'PolicyScreen' | 'Roles' | 'RoleScreen' | 'AuthMethods' | 'AuthMethodScreen' | 'CheckScreen') =>
  ({ default: (await import('./acls/index.ts'))[name] });

export const screens: Screen[] = [
  { path: 'overview', title: 'Overview', key: '1', load: () => import('./overview.tsx') },
  { path: 'members', title: 'Members', key: '2', load: () => import('./members.tsx') },
  { path: 'services', title: 'Services', key: '3', load: () => import('./services.tsx') },
  { path: 'services/:name', title: 'Services', load: () => import('./service.tsx') },
  { path: 'services/:name/calls', title: 'Services', load: () => import('./mesh/topology.tsx') },
  { path: 'services/:name/calls/:to', title: 'Services', load: async () => ({ default: (await import('./mesh/topology.tsx')).ConnectivityCheck }) },
  { path: 'services/:name/intentions', title: 'Services', load: async () => ({ default: (await import('./mesh/redirects.tsx')).RedirectToTopology }) },
  { path: 'services/:name/topology', title: 'Services', load: async () => ({ default: (await import('./mesh/redirects.tsx')).RedirectToTopology }) },
  { path: 'services/:name/routing', title: 'Services', load: async () => ({ default: (await import('./mesh/redirects.tsx')).RedirectToTopology }) },
  { path: 'services/:name/instances/:node/:id', title: 'Services', load: () => import('./instance.tsx') },
  { path: 'nodes', title: 'Nodes', key: '4', load: () => import('./nodes.tsx') },
  { path: 'nodes/:name', title: 'Nodes', load: () => import('./node.tsx') },
  { path: 'kv/*', title: 'Key/Value', key: '5', keepMounted: true, load: () => import('./kv.tsx') },
  { path: 'events', title: 'Events', key: '6', load: () => import('./events.tsx') },
  { path: 'raft', title: 'Raft', key: '7', load: () => import('./raft.tsx') },
  { path: 'dns', title: 'DNS', key: '8', load: () => import('./dns.tsx') },
  { path: 'datacenters', title: 'Datacenters', key: 'g d', load: () => import('./datacenters.tsx') },
  { path: 'settings', title: 'Settings', key: '9', hasHeading: true, load: () => import('./settings.tsx') },
  { path: 'intentions', title: 'Intentions', key: 'g i', load: () => import('./mesh/intentions.tsx') },
  { path: 'intentions/:id', title: 'Intentions', load: () => import('./mesh/redirects.tsx') },
  { path: 'config', title: 'Config entries', key: 'g c', load: () => import('./mesh/config.tsx') },
  { path: 'config/:kind/:name', title: 'Config entries', load: () => import('./mesh/entry.tsx') },
  { path: 'acls/tokens', title: 'ACLs', key: 'g a', load: () => loadACLScreen('Tokens') },
  { path: 'acls/tokens/:id', title: 'Token', load: () => loadACLScreen('TokenScreen') },
  { path: 'acls/policies', title: 'Policies', load: () => loadACLScreen('Policies') },
  { path: 'acls/policies/:id', title: 'Policy', load: () => loadACLScreen('PolicyScreen') },
  { path: 'acls/roles', title: 'Roles', load: () => loadACLScreen('Roles') },
  { path: 'acls/roles/:id', title: 'Role', load: () => loadACLScreen('RoleScreen') },
  { path: 'acls/auth-methods', title: 'Auth methods', load: () => loadACLScreen('AuthMethods') },
  { path: 'acls/auth-methods/:name', title: 'Auth method', load: () => loadACLScreen('AuthMethodScreen') },
  { path: 'acls/check', title: 'Check permissions', hasHeading: true, load: () => loadACLScreen('CheckScreen') },
];

/** Orders screens by shortcut, with the settings last. */
const menuSortKey = (s: Screen) => (s.key === '9' ? 'z' : s.key!.length > 1 ? 'g' : s.key!);
export const menu: Screen[] = screens.filter(s => s.key).sort((a, b) => (menuSortKey(a) < menuSortKey(b) ? -1 : menuSortKey(a) > menuSortKey(b) ? 1 : 0));
