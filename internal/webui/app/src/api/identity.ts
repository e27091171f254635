// The identity behind this tab's requests.
import { effect, signal, type ReadonlySignal } from '@preact/signals';
import { anonymousAccessorID, tokenTitle, type Token } from '../acl/objects.ts';
import { APIError, get } from './http.ts';
import { aclsEnabled, checkPermissions } from './permissions.ts';
import { markTokenExpired, token } from './session.ts';
import { agentNow } from './store.ts';

export type Identity =
  | { kind: 'loading' }
  /** ACLs are disabled: everything is allowed. */
  | { kind: 'open' }
  /** Requests have no token. */
  | { kind: 'anonymous' }
  | {
    kind: 'token';
    token: Token;
    title: string;
    /** The token comes from a proxy in front of the agent, or from the agent's configuration. */
    implicit: boolean;
    /** The token has acl:write, which amounts to full access. */
    canWriteACL: boolean;
  }
  /** The token is unknown to the agent: wrong, deleted or expired. */
  | { kind: 'invalid'; text: string };

const current = signal<Identity>({ kind: 'loading' });

/** The identity behind this tab's requests. */
export const identity: ReadonlySignal<Identity> = current;

/** True if ACLs are not enforced yet: `ctl acl enforce` has not been run. */
export const permissiveMode = signal(false);

/** Resolves a secret to its identity; '' stands for requests without a token. Throws if the agent is unreachable. */
export async function resolveIdentity(secret: string): Promise<Identity> {
  const localOptions = { token: secret, dc: '' }; // tokens of other datacenters may be unknown here
  try {
    const phase = await get<{ Phase: string }>('ctl/acl/phase', localOptions).catch((e: APIError) => {
      if (e.status === 404) return undefined; // a Consul agent
      throw e;
    });
    permissiveMode.value = phase?.Phase === 'permissive';
    if (phase?.Phase === 'off') return { kind: 'open' };
    const t = await get<Token>('acl/token/self', localOptions);
    if (t.AccessorID === anonymousAccessorID) return { kind: 'anonymous' };
    const [aclWrite] = await checkPermissions([{ resource: 'acl', access: 'write' }], { token: secret, dc: '' });
    return { kind: 'token', token: t, title: tokenTitle(t), implicit: !secret, canWriteACL: !!aclWrite?.allow };
  } catch (e) {
    const f = e as APIError;
    if (f.status === 401) return { kind: 'open' };
    if (f.status !== 403) throw e;
    return secret ? { kind: 'invalid', text: f.message } : { kind: 'anonymous' };
  }
}

/** Keeps `identity` up to date. The app shell calls it once. */
export function watchIdentity(): void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  effect(() => {
    const secret = token.value;
    clearTimeout(timer);
    const refresh = async (backoffMs: number): Promise<void> => {
      let next: Identity;
      try {
        next = await resolveIdentity(secret);
      } catch {
        if (secret === token.peek()) timer = setTimeout(refresh, backoffMs, Math.min(backoffMs * 2, 10_000));
        return;
      }
      if (secret !== token.peek()) return;
      current.value = next;
      aclsEnabled.value = next.kind !== 'open';
      if (next.kind === 'invalid') markTokenExpired(secret);
      const expiresAt = next.kind === 'token' && next.token.ExpirationTime;
      // Longer delays overflow a timer. The agent rejects the expired token in any case.
      if (expiresAt) timer = setTimeout(refresh, Math.min(Math.max(Date.parse(expiresAt) - agentNow(), 0) + 1000, 2 ** 31 - 1), 250);
    };
    void refresh(250);
  });
}
