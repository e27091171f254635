// A policy's screen: its rules, and the tokens and roles that use it.
import { useEffect, useState } from 'preact/hooks';
import type { Policy } from '../../acl/objects.ts';
import { encodePath } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { OperationButtons, useOperations } from '../../ui/operations.tsx';
import { LoadNotice } from '../../ui/notice.tsx';
import { navigate, screenURL } from '../../ui/router.ts';
import { useObjectName } from '../../ui/screen.ts';
import { escapeInvisible, PropertyList } from '../../ui/display.tsx';
import { fetchReferrers, policyOperations } from './policies.tsx';

export default function PolicyScreen({ args: [id = ''] }: { args: string[] }) {
  const query = useQuery<Policy>(
    encodePath`acl/policy/${id}`,
    p => p.ID,
    p => [p],
  );
  const p = query.rows.value.get(id);
  return (
    <>
      <LoadNotice source={query} emptyText="Policy not found. It may have been deleted." />
      {p && <PolicyDetails p={p} />}
    </>
  );
}

function PolicyDetails({ p }: { p: Policy }) {
  const operations = policyOperations([p], () => void navigate(screenURL('acls', 'policies')));
  useOperations(operations);
  useObjectName(p.Name);
  return (
    <>
      <header class="title">
        <h1>{escapeInvisible(p.Name)}</h1>
        <OperationButtons operations={operations} />
      </header>
      <PropertyList
        items={[
          ['Description', escapeInvisible(p.Description)],
          ['Datacenters', escapeInvisible((p.Datacenters ?? []).join(', ')) || 'all datacenters'],
          ['ID', <code>{p.ID}</code>],
        ]}
      />
      <h2>Rules</h2>
      <pre class="text">{escapeInvisible((p.Rules ?? '').trim()) || 'No rules'}</pre>
      <UsedBy query={{ policy: p.ID }} />
    </>
  );
}

/** Lists the tokens and roles that use a policy or role. */
export function UsedBy({ query }: { query: { policy?: string; role?: string } }) {
  const [users, set] = useState<string[]>();
  useEffect(() => void fetchReferrers(query).then(set, () => set(undefined)), [query.policy, query.role]);
  return (
    users && (
      <>
        <h2>Used by</h2>
        {users.length === 0 ? (
          <p class="quiet">Not used by any token or role.</p>
        ) : (
          <ul class="plain">
            {users.map(u => (
              <li key={u}>{escapeInvisible(u)}</li>
            ))}
          </ul>
        )}
      </>
    )
  );
}
