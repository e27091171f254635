// The types of live rows, shared by streams and blocking queries.
import type { ReadonlySignal } from '@preact/signals';
import type { Permission } from './rights.ts';

export type LoadState =
  /** The first rows are on their way. */
  | { kind: 'loading' }
  /** `rows` are complete and follow every change. */
  | { kind: 'live' }
  /**
   * The agent does not respond, or with an error, which is then `text`. `rows` are those of `since`, in milliseconds of the agent's
   * clock.
   */
  | { kind: 'lost'; since: number; text: string }
  /** The agent refuses the rows, usually because of a missing permission. */
  | { kind: 'refused'; text: string };

/** Rows by their key, and how current they are. */
export interface LiveRows<Row> {
  /** A new map after each batch of changes. Unchanged rows are the same objects, and must not be modified. */
  readonly rows: ReadonlySignal<ReadonlyMap<string, Row>>;
  readonly state: ReadonlySignal<LoadState>;
  /** The permissions without which rows are missing. */
  readonly permissions?: readonly Permission[];
}
