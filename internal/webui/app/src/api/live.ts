// Hooks for rows that update while they are displayed.
import type { LiveRows } from './rows.ts';
import type { TopicRows } from './types.ts';
import { watchTopic } from './store.ts';
import { watchQuery } from './poll.ts';
import { useLayoutEffect, useMemo } from 'preact/hooks';
import { route } from '../ui/router.ts';
import { token } from './session.ts';

type TopicKind<T extends string> = T extends `${infer B}:${string}` ? B : T;

/**
 * Watches a change stream topic while the component is mounted: useTopic('services'), useTopic(`service:${name}`).
 * docs/reference/stream.md lists the topics. All tabs share one stream, so a watch costs only its rows.
 */
export function useTopic<T extends string>(topic: T): LiveRows<TopicKind<T> extends keyof TopicRows ? TopicRows[TopicKind<T>] : unknown> {
  const dc = route.value.dc, secret = token.value;
  const watch = useMemo(() => watchTopic(topic, dc, secret), [topic, dc, secret]);
  useLayoutEffect(() => watch.subscribe(), [watch]); // before the first paint, so that loading starts early
  return watch as any;
}

/**
 * Watches a list that has no topic with blocking queries, while the component is mounted and the tab is visible. toRows
 * converts a response that is not a list. dc is the datacenter; '' is the local one.
 */
export function useQuery<Row>(path: string, rowKey: (row: Row) => string, toRows?: (data: any) => Row[], dc = route.value.dc): LiveRows<Row> {
  const secret = token.value;
  const watch = useMemo(() => watchQuery(path, dc, secret, rowKey, toRows), [path, dc, secret]);
  useLayoutEffect(() => watch.subscribe(), [watch]);
  return watch;
}
