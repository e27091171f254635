// Round-trip times, estimated from network coordinates.
import { signal, type ReadonlySignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { get } from '../api/http.ts';
import { agentName } from '../api/store.ts';

/** A row of coordinate/nodes. All numbers are seconds. */
export interface Coordinate {
  Node: string;
  Coord: { Vec: number[]; Adjustment: number; Height: number };
}

/** Returns the estimated RTT between two nodes in milliseconds, or undefined if their coordinates are incompatible. */
export function estimateRTT(a: Coordinate | undefined, b: Coordinate | undefined): number | undefined {
  if (!a || !b || a.Coord.Vec.length !== b.Coord.Vec.length) return undefined;
  const x = a.Coord, y = b.Coord;
  const unadjusted = Math.hypot(...x.Vec.map((v, i) => v - y.Vec[i]!)) + x.Height + y.Height;
  const adjusted = unadjusted + x.Adjustment + y.Adjustment;
  return (adjusted > 0 ? adjusted : unadjusted) * 1000;
}

/** Returns the RTTs from the agent to all nodes, in milliseconds. They are fetched once, when enabled becomes true. */
export function useRTTs(enabled: boolean): ReadonlySignal<ReadonlyMap<string, number>> {
  const rtts = useMemo(() => signal<ReadonlyMap<string, number>>(new Map()), []);
  const from = agentName.value;
  useEffect(() => {
    if (!enabled || !from) return;
    void get<Coordinate[]>('coordinate/nodes').then(all => {
      const local = all.find(c => c.Node === from), found = new Map<string, number>();
      for (const c of all) {
        const ms = c === local ? undefined : estimateRTT(local, c);
        if (ms !== undefined) found.set(c.Node, ms);
      }
      rtts.value = found;
    }, () => {}); // optional data that the token may not be allowed to read
  }, [enabled, from]);
  return rtts;
}
