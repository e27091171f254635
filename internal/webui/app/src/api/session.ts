// This tab's ACL token.
import { signal, type ReadonlySignal } from '@preact/signals';
import { uiRoot } from '../ui/router.ts';
import { getStorage, setStorageItem } from '../ui/storage.ts';

/** Also the channel's name. A proxy can serve several clusters from one host, each under its own path. */
const storageKey = `ctl-token ${uiRoot}`;

const secret = signal(getStorage('sessionStorage')?.getItem(storageKey) ?? getStorage('localStorage')?.getItem(storageKey) ?? '');

/** The secret sent with requests; '' means the anonymous token, or the token of a proxy in front of the agent. */
export const token: ReadonlySignal<string> = secret;

/** The latest secret that the agent rejected as unknown: deleted or expired. */
const rejectedSecret = signal('');

/** Reports whether the agent has rejected this tab's token as unknown. */
export const isTokenExpired = (): boolean => rejectedSecret.value !== '' && rejectedSecret.value === secret.value;

/** Records that a token is unknown to the agent. */
export const markTokenExpired = (tokenSecret: string): void => void (rejectedSecret.value = tokenSecret);

/** Marks a token as expired if an ACL error says that it is unknown. Errors about other tokens have a longer text. */
export function noteACLError(tokenSecret: string, text: string): void {
  if (tokenSecret && isUnknownTokenError(text)) markTokenExpired(tokenSecret);
}

/** Reports whether an ACL error says that the request's token does not exist. */
export const isUnknownTokenError = (errorText: string): boolean => /^(rpc error making call: )*ACL not found/.test(errorText.trim());

/** The number of sign-outs in this tab. Data that the token could read must not stay on the screen after one. */
export const signOutCount = signal(0);

/** A reply carries the request's ID, so that only the new tab takes the token and a signed-out one does not. */
type Message = { ask: number } | { have: string; asked: number } | { end: string } | { old: string; next: string };

const requestID = Math.random();

/** Connects the tabs of one UI. A new tab gets the token from the others, and a sign-out applies to all. */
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

/** Drops this tab's token and deletes its drafts, which may hold secrets that only the token could read. */
function clearSession(): void {
  const s = getStorage('sessionStorage');
  for (const item of Object.keys(s ?? {})) if (item.startsWith('ctl-')) s!.removeItem(item);
  setToken('');
  signOutCount.value++;
}

/** Uses a token in this tab and in tabs opened later. With persist, it also survives a browser restart. */
export function signIn(next: string, persist = false): void {
  setStorageItem('localStorage', storageKey, persist ? next : undefined);
  // Other tabs with the same expired token switch to the new one.
  if (isTokenExpired()) tabChannel?.postMessage({ old: secret.value, next } satisfies Message);
  setToken(next);
}

/** Signs out in all tabs. */
export function signOut(): void {
  const old = secret.value;
  if (getStorage('localStorage')?.getItem(storageKey) === old) setStorageItem('localStorage', storageKey, undefined);
  clearSession();
  if (old) tabChannel?.postMessage({ end: old } satisfies Message);
}
