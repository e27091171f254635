// This tab's topic subscriptions.
import { batch, signal, type Signal } from '@preact/signals';
import { apiRoot } from './http.ts';
import { Hub, type HubMessage, type Subscription, type TabMessage } from './hub.ts';
import type { LiveRows, LoadState } from './rows.ts';
import { readPermissionsFor } from './permissions.ts';
import { noteACLError } from './session.ts';

/** The worker's file name, which contains a content hash. Set by scripts/tools/webui. */
declare const WORKER: string;

interface TopicWatch extends LiveRows<unknown> {
  rows: Signal<ReadonlyMap<string, unknown>>;
  state: Signal<LoadState>;
  version?: number;
  /** Watches the topic until the returned function is called. */
  subscribe(): () => void;
}

const watches = new Map<string, TopicWatch>();
const subscriptions = new Map<string, { subscription: Subscription; refCount: number }>();
const subscriptionID = (w: Subscription) => `${w.dc}\n${w.token}\n${w.topic}`;

let clockOffset = 0;
/** Returns the time by the agent's clock, in milliseconds. The browser's clock may be wrong. */
export const agentNow = (): number => Date.now() + clockOffset;

/** The name of the agent that sends the stream. */
export const agentName = signal('');
/** Whether the agent is reachable: the state of the most recently updated topics. */
export const connectionState = signal<LoadState>({ kind: 'loading' });
/** True if a proxy buffers responses, so that changes arrive only every few seconds. */
export const proxyBuffers = signal(false);
/** True if the agent serves a different version of this page, which a reload would load. */
export const pageOutdated = signal(false);
/** The worker's errors, which do not appear in the browser's console. */
export const workerErrors = signal<string[]>([]);

/** Returns the watch for a topic. Screens call useTopic instead. */
export function watchTopic(topic: string, dc: string, token: string): TopicWatch {
  const subscription = { dc, token, topic }, id = subscriptionID(subscription);
  const existing = watches.get(id);
  if (existing) return existing;
  const watch: TopicWatch = {
    rows: signal(new Map()),
    state: signal({ kind: 'loading' }),
    permissions: readPermissionsFor(topic),
    subscribe() {
      watches.set(id, watch);
      const s = subscriptions.get(id);
      if (s) s.refCount++;
      else subscriptions.set(id, { subscription, refCount: 1 });
      syncSubscriptions();
      return () => {
        const s = subscriptions.get(id)!;
        if (--s.refCount > 0) return;
        subscriptions.delete(id);
        syncSubscriptions();
        // Cache the rows for a while, so that navigating back shows them immediately.
        setTimeout(() => subscriptions.has(id) || watches.delete(id), 20_000);
      };
    },
  };
  watches.set(id, watch);
  return watch;
}

const workerStartTimeoutMs = 5000; // without a message by then, the worker's script is assumed not to have loaded

let port: { postMessage(m: TabMessage | 'bye'): void } | undefined;
let syncScheduled = false;

/** Sends this tab's subscriptions to the hub, once per tick. */
function syncSubscriptions(): void {
  if (syncScheduled) return;
  syncScheduled = true;
  queueMicrotask(() => {
    syncScheduled = false;
    startWorker();
    port!.postMessage({ api: apiRoot, subscriptions: document.hidden ? [] : [...subscriptions].map(([id, s]) => ({ ...s.subscription, version: watches.get(id)?.version })) });
  });
}

/** Starts the worker early, so that it loads in parallel with the first screen. */
export function startWorker(): void {
  port ??= connectToHub();
}

function connectToHub(): typeof port {
  document.addEventListener('visibilitychange', syncSubscriptions);
  setInterval(() => document.hidden || syncSubscriptions(), 15_000);
  if (typeof SharedWorker === 'undefined') return startInTabHub();
  const url = trustedScriptURL(WORKER) as string;
  // Browsers may block a worker's script although they show the page, for example with a manually accepted certificate.
  const fallBackToTabHub = () => {
    workerErrors.value = ['The shared worker failed to load, so each tab opens its own connection for live updates. ' +
      'This usually means that the browser does not trust the agent’s certificate.'];
    return startInTabHub();
  };
  const openWorkerPort = (): NonNullable<typeof port> => {
    let worker: SharedWorker;
    try {
      worker = new SharedWorker(url, { name: 'ctl' });
    } catch {
      return fallBackToTabHub();
    }
    const workerPort = worker.port;
    const abandonWorker = () => {
      if (current !== workerPort) return;
      workerPort.postMessage('bye');
      workerPort.onmessage = null;
      current = fallBackToTabHub();
      syncSubscriptions();
    };
    worker.addEventListener('error', abandonWorker);
    // Chromium does not always report a script that failed to load.
    const startTimer = setTimeout(abandonWorker, workerStartTimeoutMs);
    workerPort.onmessage = m => {
      clearTimeout(startTimer);
      handleHubMessage(m.data);
    };
    return workerPort;
  };
  let current = openWorkerPort();
  addEventListener('pagehide', () => current.postMessage('bye'));
  addEventListener('pageshow', e => {
    if (!e.persisted) return;
    current = openWorkerPort();
    syncSubscriptions();
  });
  return { postMessage: m => current.postMessage(m) };
}

/** Starts a hub that serves only this tab. */
function startInTabHub(): NonNullable<typeof port> {
  const hub = new Hub(), tabPort = { postMessage: handleHubMessage };
  return { postMessage: m => m !== 'bye' && hub.handleMessage(tabPort, m) };
}

/** Returns the worker's URL. The Trusted Types policy accepts no other script and can be created only once. */
function trustedScriptURL(name: string): unknown {
  const url = new URL(`assets/${name}`, document.baseURI).href;
  const types = (globalThis as any).trustedTypes;
  return types ? types.createPolicy('ctl', { createScriptURL: (s: string) => (s === url ? s : '') }).createScriptURL(url) : url;
}

/** Sets `pageOutdated` if the agent serves a different version of the page. */
export async function checkPageVersion(): Promise<void> {
  const page = await fetch(document.baseURI, { cache: 'no-cache' }).then(r => (r.ok ? r.text() : ''), () => '');
  const script = document.querySelector<HTMLScriptElement>('script[src]')?.getAttribute('src');
  if (page && script && !page.includes(script)) pageOutdated.value = true;
}

function handleHubMessage(m: HubMessage): void {
  if (m.clockOffset !== undefined) clockOffset = m.clockOffset;
  batch(() => {
    if (m.proxyBuffers !== undefined) proxyBuffers.value = m.proxyBuffers;
    if (m.node) agentName.value = m.node;
    if (m.reconnected) void checkPageVersion();
    if (m.error) workerErrors.value = [...workerErrors.value, m.error];
    for (const c of m.changes ?? []) {
      const f = watches.get(subscriptionID(c.subscription));
      if (!f) continue;
      if (c.full || c.put.length > 0 || c.del.length > 0) {
        const rows = new Map(c.full ? undefined : f.rows.value);
        for (const [key, row] of c.put) rows.set(key, row);
        for (const key of c.del) rows.delete(key);
        f.rows.value = rows;
      }
      f.state.value = c.state;
      f.version = c.version;
      if (c.state.kind === 'live' || c.state.kind === 'lost') connectionState.value = c.state;
      if (c.state.kind === 'refused') noteACLError(c.subscription.token, c.state.text);
    }
  });
}
