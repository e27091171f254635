// Notices shown instead of rows, or next to stale ones.
import type { LiveRows } from '../api/rows.ts';
import { identity } from '../api/identity.ts';
import { deniedPermissions, parseMissingPermission, policyRuleFor, type Permission } from '../api/permissions.ts';
import { isTokenExpired } from '../api/session.ts';
import { openSignInDialog } from './account.tsx';
import { route } from './router.ts';
import { escapeInvisible, TimeAgo } from './display.tsx';
import { copyToClipboard } from './toast.tsx';

/** Describes a lost connection. The agent may be up but have no leader, or be unable to reach another datacenter. */
function formatConnectionError(text: string): string {
  if (!text) return 'Cannot reach the agent';
  if (/Remote DC|No path to datacenter/.test(text)) return `Cannot reach any server in ${escapeInvisible(route.value.dc)}`;
  return `The agent returned an error: ${escapeInvisible(text)}`;
}

/**
 * Explains why rows are missing or stale: loading, access denied, or agent unreachable. While they are live it renders
 * nothing, or `emptyText` if there are none: "No services are registered."
 */
export function LoadNotice({ source, emptyText }: { source: LiveRows<unknown>; emptyText?: string }) {
  const state = source.state.value, empty = source.rows.value.size === 0;
  switch (state.kind) {
    case 'loading':
      return empty ? <p class="notice slow" role="status">Loading…</p> : null;
    case 'refused':
      // For an expired token, the sign-in banner replaces this notice.
      return isTokenExpired() ? null : <p class="notice" role="status">{escapeInvisible(state.text) || 'Permission denied.'} <PermissionHint permissions={permissionsInError(state.text) ?? source.permissions} /></p>;
    case 'lost':
      return <p class="notice lost" role="status">{formatConnectionError(state.text)}{!empty && <>. Showing data from <TimeAgo at={state.since} /></>}. Retrying…</p>;
  }
  if (!empty || !emptyText) return null;
  // Until the permissions are known, "there are none" could be wrong.
  const missing = deniedPermissions(source.permissions ?? []);
  const denied = identity.value.kind === 'token' ? 'Your token does not have permission to view this.' : 'Sign in to see this cluster.';
  return missing ? <p class="notice">{missing.length > 0 ? <>{denied} <PermissionHint permissions={missing} /></> : emptyText}</p> : null;
}

/** Returns the permission that an ACL error names, as a list. */
function permissionsInError(text: string): Permission[] | undefined {
  const permission = parseMissingPermission(text);
  return permission && [permission];
}

/** Shows how to get access: the missing rules, or signing in with another token. */
function PermissionHint({ permissions = [] }: { permissions?: readonly Permission[] }) {
  const rule = permissions.map(n => policyRuleFor(n)).join(' ');
  return (
    <>
      {rule && <>Required ACL {permissions.length > 1 ? 'rules' : 'rule'}: <code>{escapeInvisible(rule)}</code> <button type="button" onClick={() => void copyToClipboard(rule)}>Copy</button></>}{' '}
      {(identity.value.kind === 'anonymous' || identity.value.kind === 'token') && (
        <button type="button" onClick={() => void openSignInDialog()}>{identity.value.kind === 'token' ? 'Switch token' : 'Sign in'}</button>
      )}
    </>
  );
}
