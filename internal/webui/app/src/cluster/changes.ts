// The history of the servers: it begins before the page was opened.
import { computed, signal, type Signal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { request, type Failure } from '../api/http.ts';
import type { Live, State as Connection } from '../api/rows.ts';
import { token, unknownToken } from '../api/session.ts';
import { agentNow } from '../api/store.ts';
import { place } from '../ui/router.ts';
import { insert, ofChanges, type Change, type Entry } from './timeline.ts';

/** The period before the page was opened that the list contains. */
export const past = '24h';

interface History extends Live<Entry> {
  list: Signal<Entry[]>;
  state: Signal<Connection>;
  /** The beginning of the next request. */
  since: string;
}

/** The last history, so that only its continuation is read when it is shown again. */
let last: { of: string; history: History } | undefined;

function historyOf(dc: string, secret: string): History {
  const of = `${dc}\n${secret}`;
  if (last?.of !== of) {
    const list = signal<Entry[]>([]);
    last = { of, history: { list, state: signal<Connection>({ kind: 'loading' }), rows: computed(() => new Map(list.value.map(e => [e.id, e]))), since: past } };
  }
  return last.history;
}

/** Follows the history of the servers while the component is mounted. */
export function useChanges(): Live<Entry> & { list: { value: Entry[] } } {
  const dc = place.value.dc, secret = token.value;
  const live = useMemo(() => historyOf(dc, secret), [dc, secret]);
  useEffect(() => {
    const stop = new AbortController();
    void (async () => {
      let index = '', pause = 250;
      while (!stop.signal.aborted) {
        try {
          const a = await request<{ Changes: Change[] | null }>('GET', 'ctl/changes', { dc, token: secret, query: { since: live.since, index, wait: index && '5m' }, signal: stop.signal });
          const changes = a.data.Changes ?? [];
          live.list.value = insert(live.list.value, ofChanges(changes));
          live.state.value = { kind: 'live' };
          // The last change is received again, because others may have the same time.
          if (changes.length > 0) live.since = new Date(Date.parse(changes.at(-1)!.Time) - 1000).toISOString().replace(/\.\d+/, '');
          index = a.index;
          pause = 250;
          if (!index) await new Promise(done => setTimeout(done, 2000));
        } catch (e) {
          if (stop.signal.aborted) return;
          const f = e as Failure;
          index = '';
          if (f.status === 403) {
            if (!unknownToken(f.message)) live.list.value = [];
            live.state.value = { kind: 'refused', text: f.message };
          } else if (live.state.value.kind !== 'lost') live.state.value = { kind: 'lost', since: agentNow(), text: f.status ? f.message : '' };
          pause = Math.min(pause * 2, 10_000);
          await new Promise(done => setTimeout(done, pause));
        }
      }
    })();
    return () => stop.abort();
  }, [live]);
  return live;
}
