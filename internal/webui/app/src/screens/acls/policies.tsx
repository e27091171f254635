// The policy list and policy operations.
import { useSignal, type Signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import {
  anonymousAccessorID,
  managementPolicyID,
  tokenTitle,
  type Policy,
  type Role,
  type Token,
} from '../../acl/objects.ts';
import { del, encodePath, get, put } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { isNamedResource, policyRuleFor, type Permission } from '../../api/permissions.ts';
import { OperationButtons, useOperations, type Operation } from '../../ui/operations.tsx';
import { confirmDialog, showDialog } from '../../ui/dialog.tsx';
import { Checkbox, Form, SelectField, TextArea, TextField } from '../../ui/form.tsx';
import { navigate, screenURL } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { showToast } from '../../ui/toast.tsx';
import { escapeInvisible } from '../../ui/display.tsx';
import { aclWritePermissions, assertUnmodified } from './layout.tsx';

const columns: Column<Policy>[] = [
  { title: 'Policy', text: p => p.Name, width: 'minmax(20ch, 1fr)' },
  { title: 'Description', text: p => p.Description, width: 'minmax(16ch, 3fr)' },
  { title: 'Datacenters', text: p => (p.Datacenters ?? []).join(', ') || 'all datacenters', width: 'minmax(16ch, 1fr)' },
  { title: 'ID', text: p => p.ID, cell: p => <code>{p.ID}</code>, width: '38ch', wideOnly: true },
];

/** The ACL resource types, most common first. */
export const resources = [
  'key',
  'service',
  'node',
  'session',
  'agent',
  'event',
  'query',
  'intention',
  'operator',
  'mesh',
  'peering',
  'keyring',
  'acl',
];

/**
 * Builds a rule from fields, so that users need not remember the syntax. `pending` is a rule that was entered but not
 * yet added.
 */
function RuleBuilder({ add, pending }: { add(rule: string): void; pending: Signal<string> }) {
  const resource = useSignal('key');
  const name = useSignal('');
  const access = useSignal<string>('read');
  const prefix = useSignal(false);
  const touched = useSignal(false);
  const named = isNamedResource(resource.value);
  const isKeyPrefix = resource.value === 'key' && name.value.endsWith('/');
  const rule = policyRuleFor({ resource: resource.value, name: named ? name.value : '', access: access.value as Permission['access'] }, prefix.value);
  useEffect(() => void (pending.value = touched.value ? rule : ''), [rule, touched.value]);
  const commitRule = () => {
    add(rule);
    name.value = '';
    touched.value = prefix.value = false;
  };
  return (
    <fieldset class="row" onInput={() => (touched.value = true)}>
      <legend>Add a rule</legend>
      <SelectField label="Resource" model={resource} options={resources} />
      {named && <TextField label="Name" model={name} placeholder="all" />}
      {named && name.value !== '' && (isKeyPrefix ? <span>All keys under this prefix</span> : <Checkbox label="Match as prefix" model={prefix} />)}
      <SelectField label="Access" model={access} options={['read', 'write', 'deny']} />
      <button type="button" onClick={commitRule}>
        Add
      </button>
      <code>{escapeInvisible(rule)}</code>
    </fieldset>
  );
}

/** Creates a policy, or changes one. */
export async function editPolicy(old?: Policy, clone = false): Promise<void> {
  const full = old && (old.Rules === undefined ? await get<Policy>(encodePath`acl/policy/${old.ID}`) : old);
  await showDialog(old && !clone ? `Edit policy ${escapeInvisible(old.Name)}` : 'New policy', close => (
    <PolicyForm old={full} clone={clone} close={() => close()} />
  ));
}

/** Describes likely mistakes in a policy that the servers would accept; '' if there are none. */
async function policyWarnings(p: { Rules: string; Datacenters: string[] }): Promise<string> {
  const known = p.Datacenters.length > 0 ? await get<string[]>('catalog/datacenters').catch(() => p.Datacenters) : [];
  const unknown = p.Datacenters.filter(dc => !known.includes(dc));
  return [
    !p.Rules.trim() && 'This policy has no rules, so it grants no permissions.',
    unknown.length > 0 && `Unknown datacenter: ${unknown.map(escapeInvisible).join(', ')}. Known datacenters: ${known.map(escapeInvisible).join(', ')}.`,
  ]
    .filter(Boolean)
    .join(' ');
}

function PolicyForm({ old, clone, close }: { old?: Policy; clone: boolean; close: () => void }) {
  const name = useSignal(old ? old.Name + (clone ? '-copy' : '') : '');
  const description = useSignal(old?.Description ?? '');
  const rules = useSignal(old?.Rules ?? '');
  const datacenters = useSignal((old?.Datacenters ?? []).join(' '));
  const pending = useSignal('');
  const clear = useSignal(0); // incrementing it resets the rule builder
  const submitLabel = old && !clone ? 'Save' : 'Create';
  const add = (rule: string) => (rules.value = [rules.value.trimEnd(), rule].filter(Boolean).join('\n') + '\n');
  const shownWarnings = useRef('');
  const submit = async () => {
    if (pending.value) {
      const rule = pending.value;
      add(rule);
      pending.value = '';
      clear.value++;
      throw new Error(`Added the pending rule ${rule} to the policy. Review the rules, then click ${submitLabel} again.`);
    }
    const body = {
      Name: name.value.trim(),
      Description: description.value,
      Rules: rules.value,
      Datacenters: datacenters.value.split(/[\s,]+/).filter(Boolean),
    };
    const warnings = await policyWarnings(body);
    if (warnings && warnings !== shownWarnings.current) {
      shownWarnings.current = warnings;
      throw new Error(`${warnings} Click ${submitLabel} again to continue anyway.`);
    }
    if (old && !clone) {
      const at = encodePath`acl/policy/${old.ID}`;
      await assertUnmodified(at, old);
      await put(at, { ID: old.ID, ...body });
      showToast('Policy updated. It takes effect immediately on servers and within 30 s on client agents');
    } else {
      const created = await put<Policy>('acl/policy', body);
      void navigate(screenURL('acls', 'policies', created.ID));
    }
    close();
  };
  return (
    <Form submitLabel={submitLabel} onSubmit={submit} onCancel={close} wide>
      <TextField label="Name" model={name} required pattern="[A-Za-z0-9_\-\/]+" title="Letters, digits, - _ and /" autoFocus />
      <TextField label="Description" model={description} />
      <TextArea label="Rules" model={rules} rows={12} />
      <RuleBuilder key={clear.value} add={add} pending={pending} />
      <TextField label="Datacenters" model={datacenters} placeholder="all datacenters" hint="Datacenters where this policy applies, separated by spaces or commas" />
    </Form>
  );
}

/** Returns the names of the roles and tokens that use a policy or role. */
export async function fetchReferrers(query: { policy?: string; role?: string }): Promise<string[]> {
  const tokens = await get<Token[]>('acl/tokens', { query });
  const roles = query.policy ? await get<Role[]>('acl/roles', { query }) : [];
  return [
    ...roles.map(r => `role ${r.Name}`),
    ...tokens.map(t => (t.AccessorID === anonymousAccessorID ? 'anonymous token' : `token ${tokenTitle(t)}`)),
  ];
}

/** Returns the operations for a policy. */
export function policyOperations([one, ...others]: Policy[], onDeleted?: () => void): Operation[] {
  if (!one || others.length > 0) return [];
  const builtIn = one.ID === managementPolicyID || one.ID === '00000000-0000-0000-0000-000000000002';
  const disabledReason = builtIn ? 'built-in policies cannot be modified' : undefined;
  return [
    { action: 'edit', label: 'Edit', permissions: aclWritePermissions, disabledReason, run: () => editPolicy(one) },
    { action: 'copy-to', label: 'Clone', permissions: aclWritePermissions, run: () => editPolicy(one, true) },
    {
      action: 'delete',
      label: 'Delete…',
      permissions: aclWritePermissions,
      disabledReason,
      async run() {
        const users = await fetchReferrers({ policy: one.ID });
        const confirmed = await confirmDialog({
          title: `Delete policy ${escapeInvisible(one.Name)}?`,
          confirmLabel: 'Delete',
          command: `ctl acl policy delete -id ${one.ID}`,
          text: users.length ? 'These tokens and roles will immediately lose the permissions it grants:' : 'No tokens or roles use this policy.',
          list: users.length ? users.map(escapeInvisible) : undefined,
        });
        if (!confirmed) return;
        await del(encodePath`acl/policy/${one.ID}`);
        showToast('Policy deleted');
        onDeleted?.();
      },
    },
  ];
}

export default function Policies() {
  const add: Operation[] = [{ action: 'new', label: 'New policy', permissions: aclWritePermissions, run: () => editPolicy() }];
  useOperations(add);
  return (
    <Table
      label="policies"
      source={useQuery<Policy>('acl/policies', p => p.ID)}
      columns={columns}
      href={p => screenURL('acls', 'policies', p.ID)}
      operations={policyOperations}
      toolbar={<OperationButtons operations={add} />}
      emptyText="No policies yet."
    />
  );
}
