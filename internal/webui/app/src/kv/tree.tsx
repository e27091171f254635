// The key tree. Each expanded level watches its own topic; a filter searches everything under the current prefix.
import { computed, useSignal } from '@preact/signals';
import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import type { LiveRows, LoadState } from '../api/rows.ts';
import { token } from '../api/session.ts';
import { watchTopic } from '../api/store.ts';
import type { LevelRow } from '../api/types.ts';
import { ancestorPrefixes, baseName, looksSecret } from './keys.ts';
import { listKeyNames, readPrefix } from './store.ts';
import { decodeText } from './text.ts';

/** A row of the tree. */
export interface TreeNode {
  /** The full key; prefixes end with a slash. */
  key: string;
  label: string;
  depth: number;
  branch: boolean;
  open: boolean;
  /** True for the key or prefix that the page shows. */
  current?: boolean;
  /** Why a branch's rows are missing. */
  note?: string;
  /** The value, if values are searched. */
  value?: string;
}

/** Each expanded level is a topic of the change stream. */
const maxOpenLevels = 24;

/**
 * Each datacenter's expanded branches, latest last, and the key or prefix they were expanded for. They outlive the
 * page.
 */
const expandedByDC = new Map<string, { at?: string; branches: string[] }>();

/** Returns the expanded branches, and a function that expands or collapses one. A new `at` expands its ancestors. */
export function useExpandedBranches(dc: string, at: string): [string[], (prefix: string, open: boolean) => void] {
  const [, rerender] = useState(0);
  const setBranches = (branches: string[]) => void expandedByDC.set(dc, { at, branches: branches.slice(-maxOpenLevels) });
  const before = expandedByDC.get(dc) ?? { branches: [] };
  if (before.at !== at) {
    const wanted = at.endsWith('/') ? [...ancestorPrefixes(at), at] : ancestorPrefixes(at);
    setBranches([...before.branches.filter(p => !wanted.includes(p)), ...wanted]);
  }
  const { branches } = expandedByDC.get(dc)!;
  return [
    branches,
    (prefix, open) => {
      const others = branches.filter(p => (open ? p !== prefix : !p.startsWith(prefix)));
      setBranches(open ? [...others, prefix] : others);
      rerender(n => n + 1);
    },
  ];
}

/** Returns the tree's rows with these branches expanded. */
export function useKeyTree(dc: string, open: string[], at: string): LiveRows<TreeNode> {
  const shown = useSignal(at);
  useLayoutEffect(() => void (shown.value = at), [at]);
  const secret = token.value;
  const levels = ['', ...open.filter(p => ancestorPrefixes(p).every(a => open.includes(a)))].sort();
  const id = levels.join('\n');
  const tree = useMemo(() => {
    const watches = new Map(levels.map(p => [p, watchTopic(`level:${p}`, dc, secret)]));
    const known = new Map<string, TreeNode>();
    /** Reuse the object for an unchanged row, so that it is not rendered again. */
    const internNode = (n: TreeNode): TreeNode => {
      const old = known.get(n.key);
      if (old && old.open === n.open && old.branch === n.branch && old.note === n.note && old.current === n.current) return old;
      known.set(n.key, n);
      return n;
    };
    const rows = computed(() => {
      const out = new Map<string, TreeNode>();
      for (const [prefix, f] of watches) {
        const depth = ancestorPrefixes(`${prefix}x`).length;
        for (const row of f.rows.value.values() as Iterable<LevelRow>) {
          const key = row.Key;
          out.set(key, internNode({ key, label: baseName(key), depth, branch: !!row.Dir, open: watches.has(key), current: key === shown.value }));
        }
        const state: LoadState = f.state.value;
        const note = state.kind === 'refused' ? `permission denied: requires key:list on ${JSON.stringify(prefix)}` : '';
        if (note && prefix !== '') out.set(`${prefix}\u0000`, internNode({ key: `${prefix}\u0000`, label: '', depth, branch: false, open: false, note }));
      }
      return out;
    });
    return { rows, state: watches.get('')!.state, permissions: watches.get('')!.permissions, watches };
  }, [dc, secret, id]);
  useEffect(() => {
    const unsubscribes = [...tree.watches.values()].map(f => f.subscribe());
    return () => unsubscribes.forEach(unsubscribe => unsubscribe());
  }, [tree]);
  return tree;
}

/** Returns all keys under a prefix, optionally with their values. It fetches them again when `version` changes. */
export function useKeySearch(prefix: string, active: boolean, values: boolean, version: unknown): LiveRows<TreeNode> | undefined {
  const [found, setState] = useState<{ id: string; rows: ReadonlyMap<string, TreeNode>; state: LoadState }>();
  const id = JSON.stringify([prefix, values]);
  useEffect(() => {
    if (!active) return setState(undefined);
    const stop = new AbortController();
    const toEntry = (key: string, value?: string): [string, TreeNode] => [key, { key, label: key.slice(prefix.length), depth: 0, branch: false, open: false, value }];
    const fetchRows = async () => {
      try {
        const rows = values
          ? (await readPrefix(prefix, stop.signal)).map(e => toEntry(e.key, looksSecret(e.key) ? '' : (decodeText(e.value) ?? '')))
          : (await listKeyNames(prefix, stop.signal)).map(key => toEntry(key));
        setState({ id, rows: new Map(rows), state: { kind: 'live' } });
      } catch (e) {
        if (!stop.signal.aborted) setState({ id, rows: new Map(), state: { kind: 'refused', text: (e as Error).message } });
      }
    };
    const timer = setTimeout(fetchRows, found?.id === id ? 500 : 0); // debounce: changes often come in bursts
    return () => (clearTimeout(timer), stop.abort());
  }, [active, id, version]);
  return useMemo(() => {
    if (!active) return undefined;
    const f = found?.id === id ? found : { rows: new Map<string, TreeNode>(), state: { kind: 'loading' } as LoadState };
    return { rows: computed(() => f.rows), state: computed(() => f.state) };
  }, [active, found, id]);
}

/** Returns a sort key that places a branch's children right after it. */
export const treeSortKey = (n: TreeNode): string => n.key.replaceAll('/', '\u0001').replace(/\d+/g, d => d.padStart(12, '0'));

