import { signal } from '@preact/signals';
import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';

/** The name of the object on the page, if its URL has only an ID. */
export const objectName = signal('');

/** Sets the name in the tab's title and for screen readers while the component is mounted. */
export function useObjectName(name: string): void {
  useEffect(() => {
    objectName.value = name;
    return () => void (objectName.value = '');
  }, [name]);
}

/** A screen of the UI. screens/index.ts lists them all. */
export interface Screen {
  /**
   * The segments after the datacenter: 'services/:name'. ':name' matches one segment, a final '*' all remaining ones.
   */
  path: string;
  /** The title in the menu, palette and tab. Detail screens add their object's name, from the URL or useObjectName. */
  title: string;
  /** The shortcut, as in the dashboard: '3' or 'g i'. Screens with one appear in the menu. */
  key?: string;
  /** Keeps the component and its scroll position when only the arguments change. By default it is remounted. */
  keepMounted?: boolean;
  /** The screen has a visible heading. Other lists get one for screen readers; detail screens always have their own. */
  hasHeading?: boolean;
  /** Loads the screen's code on first use. The component receives the values of ':name' and '*' in order. */
  load(): Promise<{ default: ComponentType<{ args: string[] }> }>;
}
