import { signal } from '@preact/signals';
import { Failure, request } from './http.ts';
import type { Live, State } from './rows.ts';
import { readsOf } from './rights.ts';
import { unknownToken } from './session.ts';
import { agentNow } from './store.ts';

/** Follows a list by blocking queries between show() and the call of its result. */
export function poll<Row>(path: string, dc: string, token: string, key: (row: Row) => string, list = (data: any): Row[] => data ?? []): Live<Row> & { show(): () => void } {
  const rows = signal<ReadonlyMap<string, Row>>(new Map());
  const state = signal<State>({ kind: 'loading' });
  async function run(stop: AbortSignal) {
    let index = '', pause = 250;
    while (!stop.aborted) {
      try {
        const a = await request<unknown>('GET', path, { dc, token, signal: stop, query: { index, wait: '5m' } });
        // An index that decreased belongs to a restored state.
        index = a.index && BigInt(a.index) >= BigInt(index || 0) ? a.index : '';
        rows.value = new Map(list(a.data).map(row => [key(row), row]));
        state.value = { kind: 'live' };
        pause = 250;
        if (index) continue;
        pause = 2000; // the path does not block
      } catch (e) {
        if (stop.aborted) return;
        const f = e as Failure;
        index = '';
        if (f.status === 404 || /^\w+ does not exist/.test(f.message)) {
          rows.value = new Map(); // the object does not exist
          state.value = { kind: 'live' };
        } else if (f.status === 401 || f.status === 403) {
          // After the end of the token the rows remain until the next sign-in. Others are no longer permitted.
          if (!unknownToken(f.message)) rows.value = new Map();
          state.value = { kind: 'refused', text: f.message };
        } else if (state.value.kind !== 'lost') state.value = { kind: 'lost', since: agentNow(), text: f.status ? f.message : '' };
        pause = Math.min(pause * 2, 10_000);
      }
      await new Promise(done => {
        const timer = setTimeout(done, pause);
        stop.addEventListener('abort', () => (clearTimeout(timer), done(0)), { once: true });
      });
    }
  }
  return {
    rows, state, needs: readsOf(path),
    show() {
      let stop: AbortController | undefined;
      const turn = () => {
        if (document.hidden) stop?.abort(), (stop = undefined);
        else if (!stop) void run((stop = new AbortController()).signal);
      };
      turn();
      document.addEventListener('visibilitychange', turn);
      return () => (document.removeEventListener('visibilitychange', turn), stop?.abort());
    },
  };
}
