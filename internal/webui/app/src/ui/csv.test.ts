import { assertEqual, test } from '../testing.ts';
import { formatCSV } from './csv.ts';

test('names are neither cells of their own nor formulas', () => {
  assertEqual(formatCSV([['a,b', 'say "x"', 'two\nlines'], ['=1+1', '-5', '-x', '@a']]), `"a,b","say ""x""","two\nlines"\n'=1+1,-5,'-x,'@a\n`);
});
