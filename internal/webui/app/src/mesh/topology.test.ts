import { assertEqual, test } from '../testing.ts';
import { edgesBetween, type Edge } from './topology.ts';

test('upstreams decide which edges between two services are meant', () => {
  const edge = (To: string, Upstream?: string, Proxies?: number, From = 'web'): Edge => ({ From, To, Upstream, Proxies, Steps: [] });
  const names = (all: Edge[]) => edgesBetween(all, 'web', 'db').map(c => `${c.To} as ${c.Upstream}`);
  assertEqual(names([edge('db'), edge('api'), edge('db', 'db', 1, 'shop')]), ['db as undefined']);
  assertEqual(names([edge('db', 'db'), edge('spare', 'DB', 2), edge('*')]), ['spare as DB']);
});
