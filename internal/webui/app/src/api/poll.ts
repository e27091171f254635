import { signal } from '@preact/signals';
import { APIError, requestJSON } from './http.ts';
import type { LiveRows, LoadState } from './rows.ts';
import { readPermissionsFor } from './permissions.ts';
import { isUnknownTokenError } from './session.ts';
import { agentNow } from './store.ts';

/** The minimum time between two blocking queries, so that a list that changes constantly is not read for each change. */
const minQueryIntervalMs = 250;

/** Watches a list with blocking queries, from subscribe() until the function that it returns is called. */
export function watchQuery<Row>(path: string, dc: string, token: string, rowKey: (row: Row) => string, toRows = (data: any): Row[] => data ?? []): LiveRows<Row> & { subscribe(): () => void } {
  const rows = signal<ReadonlyMap<string, Row>>(new Map());
  const state = signal<LoadState>({ kind: 'loading' });
  async function run(stop: AbortSignal) {
    let index = '', backoffMs = 250;
    const sleep = (ms: number) => new Promise<void>(done => {
      const wake = () => (clearTimeout(timer), stop.removeEventListener('abort', wake), done());
      const timer = setTimeout(wake, ms);
      stop.addEventListener('abort', wake);
    });
    while (!stop.aborted) {
      try {
        const nextQueryAt = index ? performance.now() + minQueryIntervalMs : 0;
        const response = await requestJSON<unknown>('GET', path, { dc, token, signal: stop, query: { index, wait: '5m' } });
        // The index goes backward after a snapshot restore.
        index = response.index && BigInt(response.index) >= BigInt(index || 0) ? response.index : '';
        rows.value = new Map(toRows(response.data).map(row => [rowKey(row), row]));
        state.value = { kind: 'live' };
        backoffMs = 250;
        if (index) {
          await sleep(nextQueryAt - performance.now());
          continue;
        }
        backoffMs = 2000; // the endpoint does not support blocking
      } catch (e) {
        if (stop.aborted) return;
        const f = e as APIError;
        index = '';
        if (f.status === 404 || /^\w+ does not exist/.test(f.message)) {
          rows.value = new Map(); // the object does not exist
          state.value = { kind: 'live' };
        } else if (f.status === 401 || f.status === 403) {
          // If the token has expired, the rows remain until the next sign-in. Otherwise access was revoked.
          if (!isUnknownTokenError(f.message)) rows.value = new Map();
          state.value = { kind: 'refused', text: f.message };
        } else if (state.value.kind !== 'lost') state.value = { kind: 'lost', since: agentNow(), text: f.status ? f.message : '' };
        backoffMs = Math.min(backoffMs * 2, 10_000);
      }
      await sleep(backoffMs);
    }
  }
  return {
    rows, state, permissions: readPermissionsFor(path),
    subscribe() {
      let stop: AbortController | undefined;
      const syncWithVisibility = () => {
        if (document.hidden) stop?.abort(), (stop = undefined);
        else if (!stop) void run((stop = new AbortController()).signal);
      };
      syncWithVisibility();
      document.addEventListener('visibilitychange', syncWithVisibility);
      return () => (document.removeEventListener('visibilitychange', syncWithVisibility), stop?.abort());
    },
  };
}
