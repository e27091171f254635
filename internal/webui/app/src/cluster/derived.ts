// Rows derived from live rows.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { LiveRows } from '../api/rows.ts';

/**
 * Derives rows from sources. The first source that is not live determines the load state. permissions are those
 * required to see all rows.
 */
export function useDerivedRows<Row>(sources: LiveRows<any>[], computeRows: () => ReadonlyMap<string, Row>, permissions = sources[0]!.permissions): LiveRows<Row> {
  return useMemo(() => ({
    rows: computed(computeRows),
    permissions,
    state: computed(() => (sources.find(s => s.state.value.kind !== 'live') ?? sources[0]!).state.value),
  }), sources);
}
