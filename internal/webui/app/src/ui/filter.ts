// The dashboard's filter language: words that must all match, !word, ~word, column:word and /pattern/.

/** Reports whether word is a subsequence of text. */
function matchesFuzzy(text: string, word: string): boolean {
  let at = 0;
  for (const c of word) {
    at = text.indexOf(c, at) + 1;
    if (at === 0) return false;
  }
  return true;
}

export interface FilterColumn<Row> {
  /** The name before the colon in a filter; a prefix is enough. */
  title: string;
  text(row: Row): string;
}

/** Compiles a filter for rows with these columns. The result is undefined for an empty filter. */
export function compileFilter<Row>(filter: string, columns: readonly FilterColumn<Row>[]): ((row: Row) => boolean) | undefined {
  const tests = filter.split(/\s+/).filter(Boolean).map(word => {
    const negated = word.length > 1 && word.startsWith('!');
    if (negated) word = word.slice(1);
    const colon = word.indexOf(':');
    const title = word.slice(0, colon).toLowerCase();
    const named = colon > 0 ? columns.filter(c => c.title.toLowerCase().startsWith(title)) : [];
    if (named.length > 0) word = word.slice(colon + 1);
    const searched = named.length > 0 ? named : columns;
    const test = compileTerm(word);
    return (row: Row) => searched.some(c => test(c.text(row))) !== negated;
  });
  return tests.length === 0 ? undefined : row => tests.every(test => test(row));
}

function compileTerm(word: string): (text: string) => boolean {
  if (word.length > 2 && word.startsWith('/') && word.endsWith('/')) {
    try {
      const pattern = new RegExp(word.slice(1, -1), 'i');
      return text => pattern.test(text);
    } catch {
      // The pattern may be incomplete while the user types: match it as text.
    }
  }
  const lower = word.toLowerCase();
  if (lower.length > 1 && lower.startsWith('~')) return text => matchesFuzzy(text.toLowerCase(), lower.slice(1));
  return text => text.toLowerCase().includes(lower);
}
