// The page: menu, screen, messages, dialogs.
import { signal, useSignalEffect } from '@preact/signals';
import { Component, render, type ComponentChildren, type ComponentType } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { menu, screens } from './screens/index.ts';
import { watchIdentity } from './api/identity.ts';
import { signOuts } from './api/session.ts';
import { VerdictBanner } from './cluster/verdict.tsx';
import { AccessNote, Account } from './ui/account.tsx';
import { offered, perform } from './ui/acts.tsx';
import { Dialogs, modal } from './ui/dialog.tsx';
import { keepFocus } from './ui/focus.ts';
import { help } from './ui/help.tsx';
import './ui/look.ts';
import { actionOf, handle, singleKeys, typing } from './ui/keys.ts';
import { palette } from './ui/palette.tsx';
import { back, go, link, place, start } from './ui/router.ts';
import { objectName, type Screen } from './ui/screen.ts';
import { Status } from './ui/status.tsx';
import { compare, connection, outdated, startWorker } from './api/store.ts';
import { closeErrors, Toasts, undoLast } from './ui/toast.tsx';
import { plain } from './ui/words.tsx';

/** Matches a path with a screen's pattern; returns the values of its variable segments. */
function match(pattern: string, path: string[]): string[] | undefined {
  const parts = pattern.split('/'), args: string[] = [];
  for (const [i, part] of parts.entries()) {
    if (part === '*') return [...args, path.slice(i).join('/')];
    const is = path[i];
    if (is === undefined || (part.startsWith(':') ? is === '' : is !== part)) return undefined;
    if (part.startsWith(':')) args.push(is);
  }
  return path.length === parts.length || (path.length === parts.length + 1 && path.at(-1) === '') ? args : undefined;
}

/** The screen of a path. Consul has addresses of parts of a screen, such as services/web/topology: they lead to the screen. */
function find(path: string[]): { screen: Screen; args: string[] } | undefined {
  for (let n = path.length; n > 0; n--) {
    for (const screen of screens) {
      const args = match(screen.path, path.slice(0, n));
      if (args && (n === path.length || args.length > 0)) return { screen, args };
    }
  }
  return undefined;
}

/** Shows an error of what it contains in its place, so that the rest of the page goes on. On another page it tries again. */
class Contained extends Component<{ on: string; children: ComponentChildren }, { error?: Error }> {
  static override getDerivedStateFromError = (error: Error) => ({ error });

  override componentDidCatch(error: Error): void {
    console.error(error);
  }

  override componentDidUpdate({ on }: { on: string }): void {
    if (on !== this.props.on && this.state.error) this.setState({ error: undefined });
  }

  override render() {
    const { error } = this.state;
    return error
      ? <p class="notice" role="alert">This page has an error: {plain(error.message)} <button type="button" onClick={() => this.setState({ error: undefined })}>Try again</button></p>
      : this.props.children;
  }
}

const loaded = signal(new Map<Screen, ComponentType<{ args: string[] }>>());

function Current() {
  const { path, dc } = place.value;
  const main = useRef<HTMLElement>(null);
  const found = find(path);
  const Content = found && loaded.value.get(found.screen), lost = connection.value.kind === 'lost';
  useLayoutEffect(() => { // not after the first painting: the code should be on its way
    if (!found || Content) return;
    void found.screen.load().then(
      m => (loaded.value = new Map(loaded.value).set(found.screen, m.default)),
      compare); // a new version of ctl has other files
  }, [found?.screen, Content, lost]);
  const where = found?.screen.stays ? `${dc}/${found.screen.path}` : `${dc}/${path.join('/')}`;
  const title = [...(objectName.value ? [objectName.value] : (found?.args ?? []).filter(Boolean)).map(plain), found?.screen.title ?? 'Unknown page'].join(' · ');
  useEffect(() => void (document.title = `${title} – ${dc}`), [dc, title]);
  useEffect(() => void closeErrors(), [dc, path.join('/')]);
  const first = useRef(where);
  useLayoutEffect(() => { // before the effects of the page, which may scroll to a row
    main.current!.scrollTop = 0;
    if (where !== first.current && document.activeElement === document.body) main.current!.focus();
    first.current = '';
  }, [where]);
  return (
    <main ref={main} id="main" tabIndex={-1}>
      <p class="hidden" role="status">{title}</p>
      {outdated.value && <p class="notice">The agent has a new version of this page. <button type="button" onClick={() => location.reload()}>Reload</button></p>}
      <AccessNote />
      <Contained on={where}><VerdictBanner /></Contained>
      {found && !Content && lost && <p class="notice lost">The agent does not respond. This page opens when it does.</p>}
      {found && !found.screen.headed && (found.screen.key || found.args.length === 0) && <h1 class="hidden">{found.screen.title}</h1>}
      {Content ? <Contained on={where} key={`${where}\n${signOuts.value}`}><Content args={found!.args} /></Contained> : !found && <p class="notice">There is no page at this address. <a href={link(screens[0]!.path)}>{screens[0]!.title}</a></p>}
    </main>
  );
}

/** True while the menu is open on a telephone, where it is behind a button. */
const menuOpen = signal(false);

function Menu() {
  const { dc, path } = place.value, current = menu.find(s => s.path.split('/')[0] === path[0]);
  useEffect(() => void (menuOpen.value = false), [dc, path.join('/')]);
  return (
    <nav aria-label="Pages" class={menuOpen.value ? 'open' : ''} onKeyDown={e => e.key === 'Escape' && menuOpen.value && (e.preventDefault(), menuOpen.value = false)}>
      <button type="button" class="pages" aria-expanded={menuOpen.value} onClick={() => (menuOpen.value = !menuOpen.value)}>
        <i aria-hidden="true">☰</i><b>{current?.title ?? 'Pages'}</b><span>{plain(dc)}</span>
      </button>
      <strong><a href={link('datacenters')} title={`${dc}: all datacenters`}>{plain(dc)}</a></strong>
      {menu.map(s => (
        <a key={s.path} href={link(...s.path.split('/').filter(x => x !== '*'))} aria-current={s === current ? 'page' : undefined} aria-keyshortcuts={s.key}>
          {s.title}{singleKeys.value && <kbd>{s.key}</kbd>}
        </a>
      ))}
      <Account />
      <button type="button" onClick={() => void palette()}>Search<kbd>ctrl+k</kbd></button>
    </nav>
  );
}

let prefix = 0; // when g was pressed

function pressed(e: KeyboardEvent): void {
  if (e.defaultPrevented) return;
  const free = !typing(e);
  if ((e.ctrlKey || e.metaKey) && e.key === 'k') {
    e.preventDefault();
    return void palette();
  }
  if (modal()) return;
  if (free && !e.ctrlKey && !e.metaKey && !e.altKey && singleKeys.value) {
    const name = Date.now() - prefix < 1500 ? `g ${e.key}` : e.key;
    prefix = e.key === 'g' ? Date.now() : 0;
    const screen = screens.find(s => s.key === name);
    if (screen) {
      e.preventDefault();
      return void go(link(...screen.path.split('/').filter(x => x !== '*')));
    }
  }
  const action = actionOf(e);
  if (action === 'back' && closeErrors()) return e.preventDefault();
  if (action === 'back' && !free) {
    // Leaves the field, so that the keys of the page work again.
    document.getElementById('main')!.focus({ preventScroll: true });
    return e.preventDefault();
  }
  if (!action || (!free && !e.ctrlKey && !e.metaKey)) return;
  if (handle(action, e)) return e.preventDefault();
  const act = offered().find(a => a.action === action);
  if (act) {
    e.preventDefault();
    return void perform(act);
  }
  switch (action) {
    case 'command': case 'search': case 'screens': void palette(); break;
    case 'help': help(); break;
    case 'switch': void go(link('datacenters')); break;
    case 'back': case 'last-view': back(); break;
    case 'suspend':
      if (!free || !undoLast()) return;
      break;
    default: return;
  }
  e.preventDefault();
}

function App() {
  useSignalEffect(() => {
    // The UI's root leads to the first screen.
    if (place.value.path.every(s => s === '')) void go(link(screens[0]!.path), { replace: true });
  });
  return (
    <>
      <a class="skip" href="#main" onClick={e => (e.preventDefault(), document.getElementById('main')!.focus())}>Skip to content</a>
      <Menu />
      <Current />
      <Contained on={place.value.path.join('/')}><Status /></Contained>
      <Toasts />
      <Dialogs />
    </>
  );
}

/** Loads the other screens while the browser has nothing to do, so that they open at once. */
async function prefetch(): Promise<void> {
  for (const screen of screens) {
    await new Promise(done => (globalThis.requestIdleCallback ?? setTimeout)(done));
    await screen.load().then(m => loaded.value.has(screen) || (loaded.value = new Map(loaded.value).set(screen, m.default)), () => {});
  }
}

/** Gives a text that is cut off its full length as a tooltip. */
function complete(e: Event): void {
  const cut = e.target instanceof Element ? e.target.closest<HTMLElement>('[role=gridcell], .cut > *, nav a') : null;
  if (!cut || cut.querySelector('[title]')) return;
  if (cut.scrollWidth > cut.clientWidth) cut.title = cut.innerText;
  else cut.removeAttribute('title');
}

start();
startWorker();
watchIdentity();
keepFocus();
addEventListener('keydown', pressed);
addEventListener('pointerover', complete);
addEventListener('focusin', complete);
render(<App />, document.getElementById('app')!);
setTimeout(() => void prefetch(), 1500);
