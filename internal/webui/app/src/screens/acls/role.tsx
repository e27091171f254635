// A role's screen: its grants, and the tokens that use it.
import type { Role } from '../../acl/objects.ts';
import { encodePath } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { OperationButtons, useOperations } from '../../ui/operations.tsx';
import { LoadNotice } from '../../ui/notice.tsx';
import { navigate, screenURL } from '../../ui/router.ts';
import { useObjectName } from '../../ui/screen.ts';
import { escapeInvisible, PropertyList } from '../../ui/display.tsx';
import { UsedBy } from './policy.tsx';
import { roleOperations } from './roles.tsx';

export default function RoleScreen({ args: [id = ''] }: { args: string[] }) {
  const query = useQuery<Role>(
    encodePath`acl/role/${id}`,
    r => r.ID,
    r => [r],
  );
  const r = query.rows.value.get(id);
  return (
    <>
      <LoadNotice source={query} emptyText="Role not found. It may have been deleted." />
      {r && <RoleDetails r={r} />}
    </>
  );
}

function RoleDetails({ r }: { r: Role }) {
  const operations = roleOperations([r], () => void navigate(screenURL('acls', 'roles')));
  useOperations(operations);
  useObjectName(r.Name);
  const identities = [
    ...(r.ServiceIdentities ?? []).map(s => `service ${s.ServiceName}`),
    ...(r.NodeIdentities ?? []).map(n => `node ${n.NodeName} in ${n.Datacenter}`),
    ...(r.TemplatedPolicies ?? []).map(t => `template ${t.TemplateName} ${t.TemplateVariables?.name ?? ''}`),
  ];
  return (
    <>
      <header class="title">
        <h1>{escapeInvisible(r.Name)}</h1>
        <OperationButtons operations={operations} />
      </header>
      <PropertyList
        items={[
          ['Description', escapeInvisible(r.Description)],
          ['ID', <code>{r.ID}</code>],
        ]}
      />
      <h2>Permissions</h2>
      {!r.Policies?.length && identities.length === 0 && <p class="quiet">No policies or identities.</p>}
      <ul class="plain">
        {(r.Policies ?? []).map(p => (
          <li key={p.ID}>
            policy <a href={screenURL('acls', 'policies', p.ID!)}>{escapeInvisible(p.Name ?? p.ID!)}</a>
          </li>
        ))}
        {identities.map(i => (
          <li key={i}>{escapeInvisible(i)}</li>
        ))}
      </ul>
      <UsedBy query={{ role: r.ID }} />
    </>
  );
}
