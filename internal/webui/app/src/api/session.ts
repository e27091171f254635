// The token of this tab.
import { signal, type ReadonlySignal } from '@preact/signals';
import { uiRoot } from '../ui/router.ts';
import { getStorage, setStorageItem } from '../ui/storage.ts';

/** Name in the storages and of the channel. A proxy can serve several clusters from one host, each below its own path. */
const storageKey = `ctl-token ${uiRoot}`;

const secret = signal(getStorage('sessionStorage')?.getItem(storageKey) ?? getStorage('localStorage')?.getItem(storageKey) ?? '');

/** The secret that requests carry; '' is the anonymous token, or that of a proxy in front of the agent. */
export const token: ReadonlySignal<string> = secret;

/** The latest secret that the agent refused as unknown: deleted or expired. */
const rejectedSecret = signal('');

/** True while the agent does not know the token of this tab (any more). */
export const isTokenExpired = (): boolean => rejectedSecret.value !== '' && rejectedSecret.value === secret.value;

/** Notes that the agent does not know a token. */
export const markTokenExpired = (tokenSecret: string): void => void (rejectedSecret.value = tokenSecret);

/** Notes the agent's refusal of a request with a token. Refusals about other tokens have more text. */
export function noteACLError(tokenSecret: string, text: string): void {
  if (tokenSecret && isUnknownTokenError(text)) markTokenExpired(tokenSecret);
}

/** Reports whether a refusal says that the token of the request does not exist. */
export const isUnknownTokenError = (errorText: string): boolean => /^(rpc error making call: )*ACL not found/.test(errorText.trim());

/** How often a token has ended in this tab by signing out. What it could read must not remain on the screen. */
export const signOutCount = signal(0);

/** The answer to a question has its number: only the new tab takes the token, not one that is signed out. */
type Message = { ask: number } | { have: string; asked: number } | { end: string } | { old: string; next: string };

const requestID = Math.random();

/** Other tabs of the same UI. A new tab gets the token from them, and signing out ends it in all. */
const tabChannel = globalThis.document && globalThis.BroadcastChannel ? new BroadcastChannel(storageKey) : undefined;
if (tabChannel) {
  tabChannel.onmessage = ({ data }: MessageEvent<Message>) => {
    if ('ask' in data) secret.value && !isTokenExpired() && tabChannel.postMessage({ have: secret.value, asked: data.ask } satisfies Message);
    else if ('have' in data) data.asked === requestID && !secret.value && signOutCount.value === 0 && setToken(data.have);
    else if ('old' in data) secret.value === data.old && setToken(data.next);
    else if (secret.value === data.end) clearSession();
  };
  if (!secret.value) tabChannel.postMessage({ ask: requestID } satisfies Message);
}

function setToken(next: string): void {
  setStorageItem('sessionStorage', storageKey, next || undefined);
  secret.value = next;
}

/** Ends the use of the token in this tab, and deletes unsaved texts, which may be secrets that only the token could read. */
function clearSession(): void {
  const s = getStorage('sessionStorage');
  for (const item of Object.keys(s ?? {})) if (item.startsWith('ctl-')) s!.removeItem(item);
  setToken('');
  signOutCount.value++;
}

/** Uses a token in this tab and in those that open later. With stay, also after the browser was closed. */
export function signIn(next: string, persist = false): void {
  setStorageItem('localStorage', storageKey, persist ? next : undefined);
  // Tabs whose token has ended, too, go on with this one.
  if (isTokenExpired()) tabChannel?.postMessage({ old: secret.value, next } satisfies Message);
  setToken(next);
}

/** Ends the use of the token in all tabs. */
export function signOut(): void {
  const old = secret.value;
  if (getStorage('localStorage')?.getItem(storageKey) === old) setStorageItem('localStorage', storageKey, undefined);
  clearSession();
  if (old) tabChannel?.postMessage({ end: old } satisfies Message);
}
