// The types of live rows, shared by streams and blocking queries.
import type { ReadonlySignal } from '@preact/signals';
import type { Permission } from './permissions.ts';

export type LoadState =
  /** The initial rows have not arrived yet. */
  | { kind: 'loading' }
  /** `rows` are complete and up to date. */
  | { kind: 'live' }
  /** The agent is unreachable, or returned the error `text`. `rows` are as of `since`, in ms by the agent's clock. */
  | { kind: 'lost'; since: number; text: string }
  /** The agent rejected the request, usually because of a missing permission. */
  | { kind: 'refused'; text: string };

/** Rows by key, with their load state. */
export interface LiveRows<Row> {
  /** A new map after each batch of changes. Unchanged rows keep their identity and must not be modified. */
  readonly rows: ReadonlySignal<ReadonlyMap<string, Row>>;
  readonly state: ReadonlySignal<LoadState>;
  /** The permissions required to see all rows. */
  readonly permissions?: readonly Permission[];
}
