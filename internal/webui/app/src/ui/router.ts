// Addresses of screens: ROOT/DATACENTER/SCREEN/…?filter=… below the UI's root, which the server writes as the page's base.
import { computed, signal, type ReadonlySignal } from '@preact/signals';

export interface Place {
  /** The datacenter; '' only before the agent's own is known. */
  dc: string;
  /** The decoded segments after the datacenter. "kv/a%2Fb/edit" is ['kv', 'a/b', 'edit']. */
  path: string[];
  query: URLSearchParams;
}

const meta = (name: string) => globalThis.document?.querySelector<HTMLMetaElement>(`meta[name=${name}]`)?.content ?? '';

/** The datacenter of the agent that sent the page. */
export const ownDC = meta('ctl-dc');

/** The address of the UI, ending with a slash. */
export const root = globalThis.document ? new URL('.', document.baseURI).href : '';

/** Screens without a datacenter in their address. */
const global = new Set(['settings']);

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment; // written by hand: "100%"
  }
}

function read(href: string): Place {
  const url = new URL(href);
  const below = url.pathname.slice(new URL(root).pathname.length);
  const dots = url.searchParams.getAll('name');
  const segments = below.split('/').map(s => (s === stand ? (dots.shift() ?? s) : decode(s)));
  if (global.has(segments[0]!) && segments.length === 1) return { dc: ownDC, path: segments, query: url.searchParams };
  return { dc: segments[0] || ownDC, path: segments.slice(1), query: url.searchParams };
}

/** Stands for a name that is in the parameter "name", because browsers resolve "." and ".." in paths. */
const stand = ':';

const current = signal<Place>(globalThis.document ? read(location.href) : { dc: '', path: [], query: new URLSearchParams() });

/** Where this tab is. */
export const place: ReadonlySignal<Place> = current;

/** The address of a screen in the current datacenter, for <a href>: link('services', name). Names are encoded. */
export function link(...path: string[]): string {
  return linkIn(place.value.dc, ...path);
}

const isDots = (s: string) => s === '.' || s === '..';

/** The address of a screen in a datacenter. */
export function linkIn(dc: string, ...path: string[]): string {
  const dots = path.filter(isDots), encoded = path.map(s => (isDots(s) ? stand : encodeURIComponent(s))).join('/');
  const query = dots.length > 0 ? `?${new URLSearchParams(dots.map(d => ['name', d]))}` : '';
  return root + (global.has(path[0]!) ? encoded : `${encodeURIComponent(dc)}/${encoded}`) + query;
}

/** Adds parameters to an address; '' removes one. */
export function withQuery(href: string, params: Record<string, string>): string {
  const url = new URL(href);
  for (const [key, value] of Object.entries(params)) {
    if (value) url.searchParams.set(key, value);
    else url.searchParams.delete(key);
  }
  return url.href;
}

/** Protects unsaved work from navigation. */
export interface NavigationGuard {
  hasUnsavedChanges(): boolean;
  /** Asks the user; resolves to true if the screen may be left. */
  confirmLeave(): Promise<boolean>;
}

const guards = new Set<NavigationGuard>();
const blockingGuard = () => [...guards].find(g => g.hasUnsavedChanges());

/** Prompts before the screen is left or the tab is closed with unsaved changes. Returns a function that removes the guard. */
export function guard(g: NavigationGuard): () => void {
  guards.add(g);
  return () => guards.delete(g);
}

/** Opens an address of this UI. */
export async function go(href: string, o: { replace?: boolean; force?: boolean } = {}): Promise<void> {
  const to = read(href);
  if (!o.force && (to.dc !== place.value.dc || to.path.join('\n') !== place.value.path.join('\n'))) {
    const blocking = blockingGuard();
    if (blocking && !await blocking.confirmLeave()) return;
  }
  const before = (history.state as number | null) ?? 0;
  if (o.replace) history.replaceState(before, '', href);
  else history.pushState(before + 1, '', href);
  current.value = to;
}

/** Returns to the previous page of this UI. After a link from elsewhere it opens the list that contains the object. */
export function back(): void {
  const { path } = place.value;
  if (history.state) history.back();
  else if (path.length > 1) void go(link(path[0]!));
}

/** A parameter of the address, such as a filter: links and reloads keep it. */
export function param(name: string): ReadonlySignal<string> {
  return computed(() => place.value.query.get(name) ?? '');
}

/** Changes parameters of the address; '' removes one. */
export function setParams(params: Record<string, string>): void {
  void go(withQuery(location.href, params), { replace: true, force: true });
}

/** Starts following links and the browser's buttons. */
export function start(): void {
  // The browser would otherwise apply a relative base again after each change of the address.
  const base = document.querySelector('base');
  if (base) base.href = root;
  addEventListener('popstate', () => (current.value = read(location.href)));
  addEventListener('beforeunload', e => blockingGuard() && e.preventDefault());
  document.addEventListener('click', e => {
    const a = (e.target as Element).closest?.('a');
    if (!a || e.defaultPrevented || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    if (!a.href.startsWith(root) || a.target || a.hasAttribute('download')) return;
    e.preventDefault();
    void go(a.href);
  });
}
