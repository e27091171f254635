// Keys: the dashboard's map, with other keys where the browser needs them itself.
import { signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { keymap } from './keymap.ts';
import { getStorage, setStorageItem } from './storage.ts';

/** An action of the dashboard, which has the same key here. */
export type Action = (typeof keymap)[number][0];

/** Keys that differ from the dashboard's, because browsers use those of the terminal. */
const browserKeys: Partial<Record<Action, string[]>> = {
  delete: ['Delete'],
  'page-up': ['pgup'],
  'page-down': ['pgdown'],
  search: ['ctrl+k'],
  help: ['?'],
  back: ['esc'],
  // g begins the keys of further screens, so that home alone leads to the first line.
  first: ['home'],
  save: ['ctrl+s'],
};

/** Actions that only the dashboard has, or that the browser does itself. */
const unsupportedActions = new Set<Action>([
  'mouse', 'redraw', 'quit', 'retry', 'history-back', 'history-forward', 'details', 'describe', 'yaml', 'follow', 'older', 'newer', 'rewind', 'now',
]);

/** Descriptions that differ from the dashboard's. */
const browserHelp: Partial<Record<Action, string>> = {
  edit: 'edit', save: 'save the list as a file, or the value that you edit', 'screens': 'find a page', command: 'find pages, objects and actions', 'last-view': 'previous page',
  search: 'find pages, objects and actions', json: 'show as JSON', switch: 'other datacenters', suspend: 'undo the last change', compare: 'compare the values of two keys or prefixes', left: 'close a branch', right: 'open a branch',
};

export interface Binding {
  action: Action;
  keys: readonly string[];
  group: string;
  help: string;
}

export const bindings: Binding[] = keymap.filter(([action]) => !unsupportedActions.has(action)).map(([action, keys, group, help]) => ({ action, keys: browserKeys[action] ?? keys, group, help: browserHelp[action] ?? help }));

const actionsByKey = new Map(bindings.flatMap(b => b.keys.map(key => [key, b.action] as const)));

const singleKeysStorageKey = 'ctl-single-keys';

/** False turns off all keys of a single character (WCAG 2.1.4). */
export const singleKeyShortcuts = signal(getStorage('localStorage')?.getItem(singleKeysStorageKey) !== 'off');

/** Turns the keys of a single character on or off. */
export function setSingleKeyShortcuts(on: boolean): void {
  setStorageItem('localStorage', singleKeysStorageKey, on ? undefined : 'off');
  singleKeyShortcuts.value = on;
}

/** The key of an action, as shown on buttons; '' if it has none. */
export function shortcutFor(action: Action): string {
  const key = bindings.find(b => b.action === action)?.keys[0] ?? '';
  return key.length > 1 || singleKeyShortcuts.value ? key : '';
}

const keyNames: Record<string, string> = {
  ArrowUp: 'up', ArrowDown: 'down', ArrowLeft: 'left', ArrowRight: 'right', PageUp: 'pgup', PageDown: 'pgdown', Home: 'home', End: 'end',
  Enter: 'enter', Escape: 'esc', Backspace: 'backspace', ' ': 'space', F1: 'f1',
};

/** The name of a pressed key in the dashboard's form: 'j', 'J', 'ctrl+s', 'pgup'. */
export function keyNameForEvent(e: KeyboardEvent): string {
  const name = keyNames[e.key] ?? e.key;
  return e.ctrlKey || e.metaKey ? `ctrl+${name.toLowerCase()}` : name;
}

/** True if the event belongs to a field in which the user types. */
export function isTypingEvent(e: Event): boolean {
  const t = e.target as HTMLElement;
  return t.matches?.('input:not([type=checkbox],[type=radio]), textarea, select, [contenteditable]') ?? false;
}

/** The action of a pressed key, or undefined. */
export function actionForEvent(e: KeyboardEvent): Action | undefined {
  if (e.altKey || e.isComposing) return undefined;
  const name = keyNameForEvent(e);
  if (name.length === 1 && !singleKeyShortcuts.value) return undefined;
  return actionsByKey.get(name);
}

/** Handles an action; returns false if it does not apply, so that the next handler gets it. */
export type ShortcutHandler = (action: Action, e: KeyboardEvent) => boolean | void;

const handlers: { current: ShortcutHandler }[] = [];

/** Handles keys while the component is mounted, before all components mounted earlier. For acts use useActs. */
export function useShortcuts(handler: ShortcutHandler): void {
  const ref = useRef(handler);
  ref.current = handler;
  useEffect(() => {
    handlers.unshift(ref);
    return () => void handlers.splice(handlers.indexOf(ref), 1);
  }, []);
}

/** Offers an action to the components; reports whether one handled it. */
export const dispatchAction = (action: Action, e: KeyboardEvent): boolean => handlers.some(h => h.current(action, e) !== false);
