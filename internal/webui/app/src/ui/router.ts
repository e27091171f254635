// Client-side routing. URLs are ROOT/DATACENTER/SCREEN/…?filter=…, where the server sets ROOT as the page's base.
import { computed, signal, type ReadonlySignal } from '@preact/signals';

export interface Route {
  /** The datacenter; '' only until the local one is known. */
  dc: string;
  /** The decoded segments after the datacenter. "kv/a%2Fb/edit" is ['kv', 'a/b', 'edit']. */
  path: string[];
  query: URLSearchParams;
}

const readMetaTag = (name: string) => globalThis.document?.querySelector<HTMLMetaElement>(`meta[name=${name}]`)?.content ?? '';

/** The datacenter of the agent that served the page. */
export const localDC = readMetaTag('ctl-dc');

/** The UI's base URL, ending in a slash. */
export const uiRoot = globalThis.document ? new URL('.', document.baseURI).href : '';

/** Screens without a datacenter in their URL. */
const globalScreens = new Set(['settings']);

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment; // typed by hand: "100%"
  }
}

function parseRoute(href: string): Route {
  const url = new URL(href);
  const relative = url.pathname.slice(new URL(uiRoot).pathname.length);
  const dots = url.searchParams.getAll('name');
  const segments = relative.split('/').map(s => (s === dotsPlaceholder ? (dots.shift() ?? s) : decodeSegment(s)));
  if (globalScreens.has(segments[0]!) && segments.length === 1) return { dc: localDC, path: segments, query: url.searchParams };
  return { dc: segments[0] || localDC, path: segments.slice(1), query: url.searchParams };
}

/**
 * Stands for a segment that is passed in the query parameter "name", because browsers resolve "." and ".." in paths.
 */
const dotsPlaceholder = ':';

const current = signal<Route>(globalThis.document ? parseRoute(location.href) : { dc: '', path: [], query: new URLSearchParams() });

/** This tab's current route. */
export const route: ReadonlySignal<Route> = current;

/**
 * Returns a screen's URL in the current datacenter, for <a href>: screenURL('services', name). It encodes the names.
 */
export function screenURL(...path: string[]): string {
  return screenURLInDC(route.value.dc, ...path);
}

const isDotSegment = (s: string) => s === '.' || s === '..';

/** Returns a screen's URL in the given datacenter. */
export function screenURLInDC(dc: string, ...path: string[]): string {
  const dots = path.filter(isDotSegment), encoded = path.map(s => (isDotSegment(s) ? dotsPlaceholder : encodeURIComponent(s))).join('/');
  const query = dots.length > 0 ? `?${new URLSearchParams(dots.map(d => ['name', d]))}` : '';
  return uiRoot + (globalScreens.has(path[0]!) ? encoded : `${encodeURIComponent(dc)}/${encoded}`) + query;
}

/** Sets query parameters on a URL; '' removes one. */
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
export function addNavigationGuard(g: NavigationGuard): () => void {
  guards.add(g);
  return () => guards.delete(g);
}

/** Navigates to a URL of this UI. */
export async function navigate(href: string, options: { replace?: boolean; force?: boolean } = {}): Promise<void> {
  const to = parseRoute(href);
  if (!options.force && (to.dc !== route.value.dc || to.path.join('\n') !== route.value.path.join('\n'))) {
    const blocking = blockingGuard();
    if (blocking && !await blocking.confirmLeave()) return;
  }
  const before = (history.state as number | null) ?? 0;
  if (options.replace) history.replaceState(before, '', href);
  else history.pushState(before + 1, '', href);
  current.value = to;
}

/** Goes back one page in this UI. After an external link, it opens the list that contains the object. */
export function navigateBack(): void {
  const { path } = route.value;
  if (history.state) history.back();
  else if (path.length > 1) void navigate(screenURL(path[0]!));
}

/** Returns a query parameter, such as a filter. Links and reloads preserve it. */
export function queryParam(name: string): ReadonlySignal<string> {
  return computed(() => route.value.query.get(name) ?? '');
}

/** Sets query parameters on the current URL; '' removes one. */
export function setQueryParams(params: Record<string, string>): void {
  void navigate(withQuery(location.href, params), { replace: true, force: true });
}

/** Starts handling link clicks and the browser's history buttons. */
export function startRouter(): void {
  // Otherwise the browser would resolve a relative base again after each navigation.
  const base = document.querySelector('base');
  if (base) base.href = uiRoot;
  addEventListener('popstate', () => (current.value = parseRoute(location.href)));
  addEventListener('beforeunload', e => blockingGuard() && e.preventDefault());
  document.addEventListener('click', e => {
    const a = (e.target as Element).closest?.('a');
    if (!a || e.defaultPrevented || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    if (!a.href.startsWith(uiRoot) || a.target || a.hasAttribute('download')) return;
    e.preventDefault();
    void navigate(a.href);
  });
}
