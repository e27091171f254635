import { assertEqual, test } from '../testing.ts';
import { compileFilter } from './filter.ts';

const rows = [
  { name: 'web', tags: 'v1 blue' },
  { name: 'web-admin', tags: 'v2' },
  { name: 'db', tags: 'web' },
];
const columns = [{ title: 'Name', text: (r: (typeof rows)[0]) => r.name }, { title: 'Tags', text: (r: (typeof rows)[0]) => r.tags }];

test('filters have the words of the dashboard', () => {
  for (const [filter, want] of Object.entries({
    web: ['web', 'web-admin', 'db'],
    'web !db': ['web', 'web-admin'],
    'name:WEB': ['web', 'web-admin'],
    'tags:web': ['db'],
    '!name:web': ['db'],
    '~wadm': ['web-admin'],
    '/^web$/': ['web', 'db'],
    'name:/^web$/': ['web'],
    '/(/': [],
    'a:b': [],
    'v1 blue web': ['web'],
  })) {
    const matches = compileFilter(filter, columns)!;
    assertEqual(rows.filter(matches).map(r => r.name), want, filter);
  }
  assertEqual(compileFilter('  ', columns), undefined);
});
