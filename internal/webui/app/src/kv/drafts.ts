// This tab's unsaved drafts. They survive a reload or crash, and are deleted when the tab closes or the user signs out.
import type { Uint } from '../api/types.ts';
import { uiRoot } from '../ui/router.ts';
import { getStorage, setStorageItem } from '../ui/storage.ts';
import { normalizeLineEndings } from './text.ts';

/** An edited text, with the version of the key that it is based on. */
export interface Draft {
  /** The text, with "\n" line endings. */
  text: string;
  /** The value as it was read, with its line endings; null for a new key. */
  base: string | null;
  flags: Uint;
  index: Uint;
  /** Time of the last change, in milliseconds. */
  at: number;
}

/** A key's current state. text is null if the key does not exist or is binary. */
export interface KeyState {
  exists: boolean;
  text: string | null;
  flags: Uint;
  index: Uint;
}

/** Returns a draft that equals the current value. */
export function newDraft(current: KeyState): Draft {
  return { text: normalizeLineEndings(current.text ?? ''), base: current.text, flags: current.flags, index: current.index, at: Date.now() };
}

/** Reports whether a draft differs from its base. */
export function isDraftModified(d: Draft): boolean {
  return d.base === null || d.text !== normalizeLineEndings(d.base);
}

/**
 * Rebases a draft on the key's current state. lastWritten is the text that this page wrote last. Returns null if
 * another writer also changed the value, so that the texts must be merged.
 */
export function rebaseDraft(d: Draft, current: KeyState, lastWritten?: string): Draft | null {
  const same = current.text === d.base && (current.flags === d.flags || !current.exists);
  if (same) return current.index === d.index ? d : { ...d, index: current.index }; // the key was locked, for example
  if (current.text === null) return null;
  if (current.text === lastWritten || normalizeLineEndings(current.text) === d.text) return { ...d, base: current.text, flags: current.flags, index: current.index };
  return isDraftModified(d) ? null : newDraft(current);
}

/** A text that lost a conflict or was discarded. It is kept so that no input is ever lost. */
export interface DiscardedText {
  text: string;
  at: number;
}

/** Signing out removes all storage items that begin with "ctl-". */
const storagePrefix = `ctl-keys ${uiRoot} `;

const draftStorageKey = (kind: 'draft' | 'aside', dc: string, key: string) => storagePrefix + JSON.stringify([kind, dc, key]);

/** Parses an unsigned integer the way parseJSON does. */
const parseUint = (text: string): Uint => (Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text));

/** Returns a key's stored draft, if any. */
export function loadDraft(dc: string, key: string): Draft | undefined {
  const text = getStorage('sessionStorage')?.getItem(draftStorageKey('draft', dc, key));
  if (!text) return undefined;
  const d = JSON.parse(text);
  return { ...d, flags: parseUint(d.flags), index: parseUint(d.index) };
}

/** Stores a draft, or removes it. Returns false if the storage is full. */
export function storeDraft(dc: string, key: string, d: Draft | undefined): boolean {
  return storeJSON(draftStorageKey('draft', dc, key), d && { ...d, flags: `${d.flags}`, index: `${d.index}` });
}

function storeJSON(name: string, value: unknown): boolean {
  setStorageItem('sessionStorage', name, undefined); // otherwise an old draft would remain if there is no space for the new one
  return value === undefined || setStorageItem('sessionStorage', name, JSON.stringify(value));
}

/** Returns a key's discarded texts, newest first. */
export function loadDiscardedTexts(dc: string, key: string): DiscardedText[] {
  return JSON.parse(getStorage('sessionStorage')?.getItem(draftStorageKey('aside', dc, key)) ?? '[]');
}

/** Adds a text to this tab's history, which keeps the last ten per key, or as many as fit. */
export function storeDiscardedText(dc: string, key: string, text: string): void {
  const all = [{ text, at: Date.now() }, ...loadDiscardedTexts(dc, key).filter(a => a.text !== text)].slice(0, 10);
  while (all.length > 0 && !storeJSON(draftStorageKey('aside', dc, key), all)) all.pop();
}

/** Returns the keys that have drafts in a datacenter. */
export function keysWithDrafts(dc: string): string[] {
  return Object.keys(getStorage('sessionStorage') ?? {})
    .filter(n => n.startsWith(storagePrefix))
    .map(n => JSON.parse(n.slice(storagePrefix.length)) as [string, string, string])
    .filter(([kind, d]) => kind === 'draft' && d === dc)
    .map(([, , key]) => key)
    .sort();
}
