/** A storage of the browser, or undefined where the user has switched it off, and in workers. */
export function getStorage(kind: 'sessionStorage' | 'localStorage'): Storage | undefined {
  try {
    return globalThis[kind];
  } catch {
    return undefined;
  }
}

/** Stores a text; undefined removes it. Returns false if there is no space, or no storage. */
export function setStorageItem(kind: 'sessionStorage' | 'localStorage', name: string, text: string | undefined): boolean {
  try {
    if (text === undefined) getStorage(kind)?.removeItem(name);
    else globalThis[kind].setItem(name, text);
    return true;
  } catch {
    return false;
  }
}
