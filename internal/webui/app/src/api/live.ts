// Rows that change while they are shown.
import type { Live } from './rows.ts';
import type { TopicRows } from './types.ts';
import { follow } from './store.ts';
import { poll } from './poll.ts';
import { useLayoutEffect, useMemo } from 'preact/hooks';
import { place } from '../ui/router.ts';
import { token } from './session.ts';

type Base<T extends string> = T extends `${infer B}:${string}` ? B : T;

/**
 * Follows a topic of the change stream while the component is mounted: useTopic('services'), useTopic(`service:${name}`).
 * docs/reference/stream.md lists the topics. All tabs share one stream, so following costs nothing more than its rows.
 */
export function useTopic<T extends string>(topic: T): Live<Base<T> extends keyof TopicRows ? TopicRows[Base<T>] : unknown> {
  const dc = place.value.dc, secret = token.value;
  const followed = useMemo(() => follow(topic, dc, secret), [topic, dc, secret]);
  useLayoutEffect(() => followed.show(), [followed]); // not after the first painting: the rows should be on their way
  return followed as any;
}

/**
 * Follows a list that has no topic, by blocking queries while the component is mounted and the tab is visible.
 * key returns the key of a row. A response that is an object is passed to list first. dc is the datacenter, '' the agent's own.
 */
export function useQuery<Row>(path: string, key: (row: Row) => string, list?: (data: any) => Row[], dc = place.value.dc): Live<Row> {
  const secret = token.value;
  const polled = useMemo(() => poll(path, dc, secret, key, list), [path, dc, secret]);
  useLayoutEffect(() => polled.show(), [polled]);
  return polled;
}
