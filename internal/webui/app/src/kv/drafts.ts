// Unsaved texts of this tab. They survive a reload or a crash, and end with the tab or by signing out.
import type { Uint } from '../api/types.ts';
import { uiRoot } from '../ui/router.ts';
import { getStorage, setStorageItem } from '../ui/storage.ts';
import { normalizeLineEndings } from './text.ts';

/** Draft is an edited text, with the version of the key that it began with. */
export interface Draft {
  /** Text with "\n" at the end of lines. */
  text: string;
  /** The value as it was read, with its line ends; null for a new key. */
  base: string | null;
  flags: Uint;
  index: Uint;
  /** Time of the last change, in milliseconds. */
  at: number;
}

/** Now is a key as it is at present. Its text is null if the key does not exist or is not text. */
export interface KeyState {
  exists: boolean;
  text: string | null;
  flags: Uint;
  index: Uint;
}

/** begin returns a draft that equals the present value. */
export function newDraft(current: KeyState): Draft {
  return { text: normalizeLineEndings(current.text ?? ''), base: current.text, flags: current.flags, index: current.index, at: Date.now() };
}

/** changed returns whether a draft differs from the value that it began with. */
export function isDraftModified(d: Draft): boolean {
  return d.base === null || d.text !== normalizeLineEndings(d.base);
}

/**
 * follow adapts a draft to the present key. `sent` is the text that this page has written last. It returns null if another writer
 * changed the value, too, so that the texts must be merged.
 */
export function rebaseDraft(d: Draft, current: KeyState, lastWritten?: string): Draft | null {
  const same = current.text === d.base && (current.flags === d.flags || !current.exists);
  if (same) return current.index === d.index ? d : { ...d, index: current.index }; // the key was locked, for example
  if (current.text === null) return null;
  if (current.text === lastWritten || normalizeLineEndings(current.text) === d.text) return { ...d, base: current.text, flags: current.flags, index: current.index };
  return isDraftModified(d) ? null : newDraft(current);
}

/** Aside is a text that lost against another one: nothing that was typed disappears without a trace. */
export interface DiscardedText {
  text: string;
  at: number;
}

/** stored begins the names in the storage. Signing out removes all that begin with "ctl-". */
const storagePrefix = `ctl-keys ${uiRoot} `;

const draftStorageKey = (kind: 'draft' | 'aside', dc: string, key: string) => storagePrefix + JSON.stringify([kind, dc, key]);

/** uint parses an unsigned integer, as the API's JSON is parsed. */
const parseUint = (text: string): Uint => (Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text));

/** draftOf returns the draft of a key. */
export function loadDraft(dc: string, key: string): Draft | undefined {
  const text = getStorage('sessionStorage')?.getItem(draftStorageKey('draft', dc, key));
  if (!text) return undefined;
  const d = JSON.parse(text);
  return { ...d, flags: parseUint(d.flags), index: parseUint(d.index) };
}

/** keepDraft stores a draft, or removes it. It returns false if the browser has no space left. */
export function storeDraft(dc: string, key: string, d: Draft | undefined): boolean {
  return storeJSON(draftStorageKey('draft', dc, key), d && { ...d, flags: `${d.flags}`, index: `${d.index}` });
}

function storeJSON(name: string, value: unknown): boolean {
  setStorageItem('sessionStorage', name, undefined); // otherwise an old draft would remain if there is no space for the new one
  return value === undefined || setStorageItem('sessionStorage', name, JSON.stringify(value));
}

/** asides returns the texts that were set aside, the newest first. */
export function loadDiscardedTexts(dc: string, key: string): DiscardedText[] {
  return JSON.parse(getStorage('sessionStorage')?.getItem(draftStorageKey('aside', dc, key)) ?? '[]');
}

/** setAside adds a text to the history of this tab, which contains the last ten of a key, or as many as there is space for. */
export function storeDiscardedText(dc: string, key: string, text: string): void {
  const all = [{ text, at: Date.now() }, ...loadDiscardedTexts(dc, key).filter(a => a.text !== text)].slice(0, 10);
  while (all.length > 0 && !storeJSON(draftStorageKey('aside', dc, key), all)) all.pop();
}

/** drafts returns the keys with drafts in a datacenter. */
export function keysWithDrafts(dc: string): string[] {
  return Object.keys(getStorage('sessionStorage') ?? {})
    .filter(n => n.startsWith(storagePrefix))
    .map(n => JSON.parse(n.slice(storagePrefix.length)) as [string, string, string])
    .filter(([kind, d]) => kind === 'draft' && d === dc)
    .map(([, , key]) => key)
    .sort();
}
