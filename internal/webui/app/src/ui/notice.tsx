// What is shown in place of rows, or beside old ones.
import type { LiveRows } from '../api/rows.ts';
import { identity } from '../api/identity.ts';
import { deniedPermissions, parseMissingPermission, policyRuleFor, type Permission } from '../api/rights.ts';
import { isTokenExpired } from '../api/session.ts';
import { openSignInDialog } from './account.tsx';
import { route } from './router.ts';
import { TimeAgo, escapeInvisible } from './words.tsx';
import { copyToClipboard } from './toast.tsx';

/** Why there is no answer. The agent may respond itself, and be without a leader or unable to reach another datacenter. */
function formatConnectionError(text: string): string {
  if (!text) return 'The agent does not respond';
  if (/Remote DC|No path to datacenter/.test(text)) return `No server of ${escapeInvisible(route.value.dc)} responds`;
  return `The agent responds with an error: ${escapeInvisible(text)}`;
}

/**
 * Says why rows are missing or old: still loading, not permitted, the agent does not respond. Shows nothing while they are live,
 * except `none` if there are none: "No services are registered."
 */
export function LoadNotice({ source, emptyText }: { source: LiveRows<unknown>; emptyText?: string }) {
  const state = source.state.value, empty = source.rows.value.size === 0;
  switch (state.kind) {
    case 'loading':
      return empty ? <p class="notice slow" role="status">Loading…</p> : null;
    case 'refused':
      // The sign-in replaces the text about a token that has ended.
      return isTokenExpired() ? null : <p class="notice" role="status">{escapeInvisible(state.text) || 'You may not read this.'} <PermissionHint permissions={permissionsInError(state.text) ?? source.permissions} /></p>;
    case 'lost':
      return <p class="notice lost" role="status">{formatConnectionError(state.text)}{!empty && <>: this is the state of <TimeAgo at={state.since} /></>}. Trying again.</p>;
  }
  if (!empty || !emptyText) return null;
  // Until the permissions are known, "there are none" could be wrong.
  const missing = deniedPermissions(source.permissions ?? []);
  return missing ? <p class="notice">{missing.length > 0 ? <>Nothing that you may read. <PermissionHint permissions={missing} /></> : emptyText}</p> : null;
}

/** The permission that a refusal names, as a list. */
function permissionsInError(text: string): Permission[] | undefined {
  const permission = parseMissingPermission(text);
  return permission && [permission];
}

/** What permits something: rules, or another token. */
function PermissionHint({ permissions = [] }: { permissions?: readonly Permission[] }) {
  const rule = permissions.map(n => policyRuleFor(n)).join(' ');
  return (
    <>
      {rule && <>{permissions.length > 1 ? 'These rules permit' : 'This rule permits'} it: <code>{escapeInvisible(rule)}</code> <button type="button" onClick={() => void copyToClipboard(rule)}>Copy</button></>}{' '}
      {(identity.value.kind === 'anonymous' || identity.value.kind === 'token') && (
        <button type="button" onClick={() => void openSignInDialog()}>{identity.value.kind === 'token' ? 'Use another token' : 'Sign in'}</button>
      )}
    </>
  );
}
