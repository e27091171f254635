// Rows that change while they are shown.
import type { LiveRows } from './rows.ts';
import type { TopicRows } from './types.ts';
import { watchTopic } from './store.ts';
import { watchQuery } from './poll.ts';
import { useLayoutEffect, useMemo } from 'preact/hooks';
import { route } from '../ui/router.ts';
import { token } from './session.ts';

type TopicKind<T extends string> = T extends `${infer B}:${string}` ? B : T;

/**
 * Follows a topic of the change stream while the component is mounted: useTopic('services'), useTopic(`service:${name}`).
 * docs/reference/stream.md lists the topics. All tabs share one stream, so following costs nothing more than its rows.
 */
export function useTopic<T extends string>(topic: T): LiveRows<TopicKind<T> extends keyof TopicRows ? TopicRows[TopicKind<T>] : unknown> {
  const dc = route.value.dc, secret = token.value;
  const watch = useMemo(() => watchTopic(topic, dc, secret), [topic, dc, secret]);
  useLayoutEffect(() => watch.subscribe(), [watch]); // not after the first painting: the rows should be on their way
  return watch as any;
}

/**
 * Follows a list that has no topic, by blocking queries while the component is mounted and the tab is visible.
 * key returns the key of a row. A response that is an object is passed to list first. dc is the datacenter, '' the agent's own.
 */
export function useQuery<Row>(path: string, rowKey: (row: Row) => string, toRows?: (data: any) => Row[], dc = route.value.dc): LiveRows<Row> {
  const secret = token.value;
  const watch = useMemo(() => watchQuery(path, dc, secret, rowKey, toRows), [path, dc, secret]);
  useLayoutEffect(() => watch.subscribe(), [watch]);
  return watch;
}
