// The user's appearance preferences, stored in the browser for all tabs.
import { effect, signal, type Signal } from '@preact/signals';
import { getStorage, setStorageItem } from './storage.ts';

/** A preference; its first value is the default. */
export interface Preference {
  title: string;
  /** The values with their labels. */
  values: [value: string, text: string][];
  current: Signal<string>;
}

function definePreference(name: string, title: string, values: [string, string][]): Preference {
  const storageKey = `ctl-${name}`, read = () => getStorage('localStorage')?.getItem(storageKey) ?? '';
  const current = signal(values.some(([v]) => v === read()) ? read() : values[0]![0]);
  if (globalThis.document) {
    effect(() => {
      // The style sheet selects by these attributes; the default has none.
      if (current.value === values[0]![0]) delete document.documentElement.dataset[name];
      else document.documentElement.dataset[name] = current.value;
    });
    addEventListener('storage', e => (e.key === storageKey || e.key === null) && (current.value = read() || values[0]![0]));
  }
  return { title, values, current };
}

export const preferences: Record<string, Preference> = {
  scheme: definePreference('scheme', 'Theme', [['system', 'System'], ['light', 'Light'], ['dark', 'Dark']]),
  states: definePreference('states', 'Status colors', [['usual', 'Green and red'], ['blind', 'Blue and orange (colorblind-friendly)']]),
  density: definePreference('density', 'Row density', [['usual', 'Default'], ['dense', 'Compact'], ['wide', 'Comfortable']]),
};

/** Sets a preference in all tabs. */
export function setPreference(name: string, value: string): void {
  const c = preferences[name]!;
  setStorageItem('localStorage', `ctl-${name}`, value === c.values[0]![0] ? undefined : value);
  c.current.value = value;
}
