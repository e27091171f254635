// Rows that are computed from those of topics.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { Live } from '../api/rows.ts';

/**
 * Rows computed from sources. The first source that is not live determines how current they are. needs are the permissions without which
 * rows are missing.
 */
export function useDerived<Row>(sources: Live<any>[], make: () => ReadonlyMap<string, Row>, needs = sources[0]!.needs): Live<Row> {
  return useMemo(() => ({
    rows: computed(make),
    needs,
    state: computed(() => (sources.find(s => s.state.value.kind !== 'live') ?? sources[0]!).state.value),
  }), sources);
}
