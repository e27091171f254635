// The topics of this tab.
import { batch, signal, type Signal } from '@preact/signals';
import { apiRoot } from './http.ts';
import { Hub, type FromTab, type ToTab, type Want } from './hub.ts';
import type { Live, State } from './rows.ts';
import { readsOf } from './rights.ts';
import { refused } from './session.ts';

/** The file name of the worker, which contains a hash of its code. Set by scripts/tools/webui. */
declare const WORKER: string;

interface Followed extends Live<unknown> {
  rows: Signal<ReadonlyMap<string, unknown>>;
  state: Signal<State>;
  version?: number;
  /** Follows the topic until the returned function is called. */
  show(): () => void;
}

const held = new Map<string, Followed>();
const shown = new Map<string, { want: Want; times: number }>();
const idOf = (w: Want) => `${w.dc}\n${w.token}\n${w.topic}`;

let ahead = 0;
/** The time of the agent's clock, in milliseconds. The browser's may be wrong. */
export const agentNow = (): number => Date.now() + ahead;

/** The name of the agent that sends the stream. */
export const agentName = signal('');
/** Whether the agent responds: the state of the topics that were last received. */
export const connection = signal<State>({ kind: 'loading' });
/** True if a proxy forwards only complete responses: changes arrive every few seconds. */
export const heldBack = signal(false);
/** True if the agent has another version of this page, which a reload shows. */
export const outdated = signal(false);
/** Errors of the worker, which the browser's console does not show. */
export const workerErrors = signal<string[]>([]);

/** Returns the rows of a topic; the screens use useTopic. */
export function follow(topic: string, dc: string, token: string): Followed {
  const want = { dc, token, topic }, id = idOf(want);
  const known = held.get(id);
  if (known) return known;
  const followed: Followed = {
    rows: signal(new Map()),
    state: signal({ kind: 'loading' }),
    needs: readsOf(topic),
    show() {
      held.set(id, followed);
      const s = shown.get(id);
      if (s) s.times++;
      else shown.set(id, { want, times: 1 });
      announce();
      return () => {
        const s = shown.get(id)!;
        if (--s.times > 0) return;
        shown.delete(id);
        announce();
        // The rows stay for a while, so that the way back shows them at once.
        setTimeout(() => shown.has(id) || held.delete(id), 20_000);
      };
    },
  };
  held.set(id, followed);
  return followed;
}

const patience = 5000; // ms without a message after which the worker's script counts as not loaded

let port: { postMessage(m: FromTab | 'bye'): void } | undefined;
let announced = false;

/** Tells the worker what this tab shows, once for all changes of a screen. */
function announce(): void {
  if (announced) return;
  announced = true;
  queueMicrotask(() => {
    announced = false;
    startWorker();
    port!.postMessage({ api: apiRoot, want: document.hidden ? [] : [...shown].map(([id, s]) => ({ ...s.want, version: held.get(id)?.version })) });
  });
}

/** Starts the worker, so that it loads at the same time as the first screen. */
export function startWorker(): void {
  port ??= connect();
}

function connect(): typeof port {
  document.addEventListener('visibilitychange', announce);
  setInterval(() => document.hidden || announce(), 15_000);
  if (typeof SharedWorker === 'undefined') return ownHub();
  const url = scriptURL(WORKER) as string;
  // Browsers refuse the script of a worker for reasons for which they show the page, such as a certificate that the user has accepted.
  const alone = () => {
    workerErrors.value = ['The browser has not loaded the script that follows changes for all tabs, so each tab needs a connection of its own. ' +
      'A usual reason is a certificate that the browser does not trust.'];
    return ownHub();
  };
  const start = (): NonNullable<typeof port> => {
    let worker: SharedWorker;
    try {
      worker = new SharedWorker(url, { name: 'ctl' });
    } catch {
      return alone();
    }
    const own = worker.port;
    const leave = () => {
      if (current !== own) return;
      own.postMessage('bye');
      own.onmessage = null;
      current = alone();
      announce();
    };
    worker.addEventListener('error', leave);
    // Chromium does not report each script that it has not loaded.
    const silent = setTimeout(leave, patience);
    own.onmessage = m => {
      clearTimeout(silent);
      receive(m.data);
    };
    return own;
  };
  let current = start();
  addEventListener('pagehide', () => current.postMessage('bye'));
  addEventListener('pageshow', e => {
    if (!e.persisted) return;
    current = start();
    announce();
  });
  return { postMessage: m => current.postMessage(m) };
}

/** Follows the topics of this tab alone. */
function ownHub(): NonNullable<typeof port> {
  const hub = new Hub(), here = { postMessage: receive };
  return { postMessage: m => m !== 'bye' && hub.receive(here, m) };
}

/** Returns the address of the worker. The page's policy accepts no other script, and can be created only once. */
function scriptURL(name: string): unknown {
  const url = new URL(`assets/${name}`, document.baseURI).href;
  const types = (globalThis as any).trustedTypes;
  return types ? types.createPolicy('ctl', { createScriptURL: (s: string) => (s === url ? s : '') }).createScriptURL(url) : url;
}

/** Compares the page with that of the agent, and sets `outdated`. */
export async function compare(): Promise<void> {
  const page = await fetch(document.baseURI, { cache: 'no-cache' }).then(r => (r.ok ? r.text() : ''), () => '');
  const script = document.querySelector<HTMLScriptElement>('script[src]')?.getAttribute('src');
  if (page && script && !page.includes(script)) outdated.value = true;
}

function receive(m: ToTab): void {
  if (m.ahead !== undefined) ahead = m.ahead;
  batch(() => {
    if (m.sliced !== undefined) heldBack.value = m.sliced;
    if (m.node) agentName.value = m.node;
    if (m.again) void compare();
    if (m.error) workerErrors.value = [...workerErrors.value, m.error];
    for (const c of m.changes ?? []) {
      const f = held.get(idOf(c.want));
      if (!f) continue;
      if (c.full || c.put.length > 0 || c.del.length > 0) {
        const rows = new Map(c.full ? undefined : f.rows.value);
        for (const [key, row] of c.put) rows.set(key, row);
        for (const key of c.del) rows.delete(key);
        f.rows.value = rows;
      }
      f.state.value = c.state;
      f.version = c.version;
      if (c.state.kind === 'live' || c.state.kind === 'lost') connection.value = c.state;
      if (c.state.kind === 'refused') refused(c.want.token, c.state.text);
    }
  });
}
