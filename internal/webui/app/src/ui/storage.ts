/** Returns a Web Storage area; undefined if the user has disabled it, and in workers. */
export function getStorage(kind: 'sessionStorage' | 'localStorage'): Storage | undefined {
  try {
    return globalThis[kind];
  } catch {
    return undefined;
  }
}

/** Stores an item; undefined removes it. Returns false if the storage is full or unavailable. */
export function setStorageItem(kind: 'sessionStorage' | 'localStorage', name: string, text: string | undefined): boolean {
  try {
    if (text === undefined) getStorage(kind)?.removeItem(name);
    else globalThis[kind].setItem(name, text);
    return true;
  } catch {
    return false;
  }
}
