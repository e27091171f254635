import { signal } from '@preact/signals';
import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';

/** The name of the object that the page shows, if its address has only an ID. */
export const objectName = signal('');

/** Names the page while the component is mounted, in the tab's title and for screen readers. */
export function useObjectName(name: string): void {
  useEffect(() => {
    objectName.value = name;
    return () => void (objectName.value = '');
  }, [name]);
}

/** A screen of the UI. screens/index.ts lists them all. */
export interface Screen {
  /** Segments after the datacenter: 'services/:name'. ':name' is any segment, a last '*' all others, joined with slashes. */
  path: string;
  /** Name in the menu, the palette and the tab's title; screens about one object add its name, from the address or by useName. */
  title: string;
  /** Screens with a key are in the menu. The key is that of the dashboard: '3', or 'g i'. */
  key?: string;
  /** Keeps the component and its scroll position when only the arguments change. The default is a new component. */
  keepMounted?: boolean;
  /** The screen has a visible heading. Other lists get one for screen readers; screens of one object always have theirs. */
  hasHeading?: boolean;
  /** Loads the code when the screen is opened first. The component gets the values of ':name' and '*', in their order. */
  load(): Promise<{ default: ComponentType<{ args: string[] }> }>;
}
