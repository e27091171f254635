// Rows that are computed from those of topics.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { LiveRows } from '../api/rows.ts';

/**
 * Rows computed from sources. The first source that is not live determines how current they are. needs are the permissions without which
 * rows are missing.
 */
export function useDerivedRows<Row>(sources: LiveRows<any>[], computeRows: () => ReadonlyMap<string, Row>, permissions = sources[0]!.permissions): LiveRows<Row> {
  return useMemo(() => ({
    rows: computed(computeRows),
    permissions,
    state: computed(() => (sources.find(s => s.state.value.kind !== 'live') ?? sources[0]!).state.value),
  }), sources);
}
