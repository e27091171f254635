// Auth methods, which exchange other systems' credentials for ACL tokens, and their binding rules.
import { useSignal } from '@preact/signals';
import type { AuthMethod, BindingRule } from '../../acl/objects.ts';
import { del, encodePath, get, put } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { OperationButtons, useOperations, type Operation } from '../../ui/operations.tsx';
import { confirmDialog, showDialog } from '../../ui/dialog.tsx';
import { Form, SelectField, TextArea, TextField } from '../../ui/form.tsx';
import { LoadNotice } from '../../ui/notice.tsx';
import { navigate, screenURL } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { showToast } from '../../ui/toast.tsx';
import { escapeInvisible, PropertyList, shellQuote } from '../../ui/display.tsx';
import { aclWritePermissions, assertUnmodified } from './layout.tsx';

const columns: Column<AuthMethod>[] = [
  { title: 'Auth method', text: m => m.Name, width: 'minmax(16ch, 1fr)' },
  { title: 'Type', text: m => m.Type, width: '12ch' },
  { title: 'Description', text: m => m.Description ?? '', width: 'minmax(16ch, 3fr)' },
  { title: 'Max token TTL', text: m => m.MaxTokenTTL ?? '', width: '14ch' },
];

/** The initial configuration of a new auth method, by type. */
const templates: Record<string, object> = {
  jwt: {
    JWTValidationPubKeys: ['-----BEGIN PUBLIC KEY-----\n…'],
    BoundIssuer: 'https://ci.example.com',
    BoundAudiences: ['ctl'],
    ClaimMappings: { project: 'project' },
  },
  kubernetes: { Host: 'https://10.0.0.1:6443', CACert: '-----BEGIN CERTIFICATE-----\n…', ServiceAccountJWT: '…' },
};

const formatJSON = (v: unknown) => JSON.stringify(v, null, 2);

const editAuthMethod = async (old?: AuthMethod) => {
  const full = old && (await get<AuthMethod>(encodePath`acl/auth-method/${old.Name}`));
  await showDialog(old ? `Edit auth method ${escapeInvisible(old.Name)}` : 'New auth method', close => (
    <AuthMethodForm old={full} close={() => close()} />
  ));
};

function AuthMethodForm({ old, close }: { old?: AuthMethod; close: () => void }) {
  const name = useSignal(old?.Name ?? '');
  const type = useSignal(old?.Type ?? 'jwt');
  const description = useSignal(old?.Description ?? '');
  const ttl = useSignal(old?.MaxTokenTTL ?? '');
  const config = useSignal(formatJSON(old?.Config ?? templates.jwt));
  const submit = async () => {
    let settings: unknown;
    try {
      settings = JSON.parse(config.value);
    } catch (e) {
      throw new Error(`The configuration is not valid JSON: ${(e as Error).message}`);
    }
    const body = {
      Name: name.value.trim(),
      Type: type.value,
      Description: description.value,
      MaxTokenTTL: ttl.value.trim() || '0s',
      Config: settings,
      DisplayName: old?.DisplayName,
      TokenLocality: old?.TokenLocality,
    };
    if (old) await assertUnmodified(encodePath`acl/auth-method/${old.Name}`, old);
    else if (
      await get(encodePath`acl/auth-method/${body.Name}`).then(
        () => true,
        () => false,
      )
    )
      throw new Error('An auth method with this name already exists.');
    await put(old ? encodePath`acl/auth-method/${old.Name}` : 'acl/auth-method', body);
    close();
    showToast(old ? 'Auth method updated' : 'Auth method created. Add a binding rule to grant permissions');
    if (!old) void navigate(screenURL('acls', 'auth-methods', body.Name));
  };
  return (
    <Form submitLabel={old ? 'Save' : 'Create'} onSubmit={submit} onCancel={close} wide>
      {!old && <TextField label="Name" model={name} required autoFocus />}
      {!old && (
        <label>
          Type
          <select
            value={type.value}
            onChange={e => {
              if (config.value === formatJSON(templates[type.value])) config.value = formatJSON(templates[e.currentTarget.value]);
              type.value = e.currentTarget.value;
            }}>
            {Object.keys(templates).map(t => (
              <option key={t}>{t}</option>
            ))}
          </select>
        </label>
      )}
      <TextField label="Description" model={description} />
      <TextField label="Max token TTL" model={ttl} placeholder="unlimited" hint="A duration, such as 1h" />
      <TextArea label="Configuration" model={config} rows={12} hint="JSON with Consul-compatible field names" />
    </Form>
  );
}

function authMethodOperations([one, ...others]: AuthMethod[], onDeleted?: () => void): Operation[] {
  if (!one || others.length > 0) return [];
  return [
    { action: 'edit', label: 'Edit', permissions: aclWritePermissions, run: () => editAuthMethod(one) },
    {
      action: 'delete',
      label: 'Delete…',
      permissions: aclWritePermissions,
      async run() {
        const confirmed = await confirmDialog({
          title: `Delete auth method ${escapeInvisible(one.Name)}?`,
          text: 'This also deletes its binding rules and all tokens it has issued.',
          command: `ctl acl auth-method delete -name ${shellQuote(one.Name)}`,
          confirmLabel: 'Delete',
        });
        if (!confirmed) return;
        await del(encodePath`acl/auth-method/${one.Name}`);
        showToast('Auth method deleted');
        onDeleted?.();
      },
    },
  ];
}

export default function AuthMethods() {
  const add: Operation[] = [{ action: 'new', label: 'New auth method', permissions: aclWritePermissions, run: () => editAuthMethod() }];
  useOperations(add);
  return (
    <Table
      label="auth methods"
      source={useQuery<AuthMethod>('acl/auth-methods', m => m.Name)}
      columns={columns}
      href={m => screenURL('acls', 'auth-methods', m.Name)}
      operations={authMethodOperations}
      toolbar={<OperationButtons operations={add} />}
      emptyText="No auth methods yet. An auth method lets users and applications log in with credentials from another system."
    />
  );
}

/** Shows one auth method with its binding rules. */
export function AuthMethodScreen({ args: [name = ''] }: { args: string[] }) {
  const query = useQuery<AuthMethod>(
    encodePath`acl/auth-method/${name}`,
    m => m.Name,
    m => [m],
  );
  const m = [...query.rows.value.values()][0];
  return (
    <>
      <LoadNotice source={query} emptyText="Auth method not found. It may have been deleted." />
      {m && <AuthMethodDetails m={m} />}
    </>
  );
}

const ruleColumns: Column<BindingRule>[] = [
  { title: 'Selector', text: r => r.Selector || 'all logins', width: 'minmax(20ch, 2fr)' },
  { title: 'Binds to', text: r => `${r.BindType} ${r.BindName}`, width: 'minmax(16ch, 1fr)' },
  { title: 'Description', text: r => r.Description, width: 'minmax(12ch, 1fr)' },
];

function AuthMethodDetails({ m }: { m: AuthMethod }) {
  const operations = authMethodOperations([m], () => void navigate(screenURL('acls', 'auth-methods')));
  const add: Operation[] = [{ action: 'new', label: 'New binding rule', permissions: aclWritePermissions, run: () => editBindingRule(m.Name) }];
  useOperations([...operations, ...add]);
  return (
    <>
      <header class="title">
        <h1>{escapeInvisible(m.Name)}</h1>
        <OperationButtons operations={operations} />
      </header>
      <PropertyList
        items={[
          ['Type', m.Type],
          ['Description', m.Description && escapeInvisible(m.Description)],
          ['Max token TTL', m.MaxTokenTTL ?? 'unlimited'],
          ['Token locality', m.TokenLocality === 'global' ? 'global (all datacenters)' : 'local (this datacenter)'],
        ]}
      />
      <h2>Binding rules</h2>
      <Table
        label="binding rules"
        source={useQuery<BindingRule>(`acl/binding-rules?authmethod=${encodeURIComponent(m.Name)}`, r => r.ID)}
        columns={ruleColumns}
        operations={bindingRuleOperations}
        toolbar={<OperationButtons operations={add} />}
        emptyText="No binding rules yet. All logins are denied until you add one."
      />
      <h2>Configuration</h2>
      <pre class="text">{escapeInvisible(formatJSON(m.Config))}</pre>
    </>
  );
}

const editBindingRule = (method: string, old?: BindingRule) =>
  showDialog(old ? 'Edit binding rule' : 'New binding rule', close => <BindingRuleForm method={method} old={old} close={() => close()} />);

function BindingRuleForm({ method, old, close }: { method: string; old?: BindingRule; close: () => void }) {
  const selector = useSignal(old?.Selector ?? '');
  const type = useSignal(old?.BindType ?? 'role');
  const name = useSignal(old?.BindName ?? '');
  const description = useSignal(old?.Description ?? '');
  const submit = async () => {
    const body = {
      AuthMethod: method,
      Selector: selector.value,
      BindType: type.value,
      BindName: name.value.trim(),
      Description: description.value,
    };
    if (old) {
      const at = encodePath`acl/binding-rule/${old.ID}`;
      await assertUnmodified(at, old);
      await put(at, { ...old, ...body });
    } else await put('acl/binding-rule', body);
    close();
    showToast(old ? 'Binding rule updated' : 'Binding rule created');
  };
  return (
    <Form submitLabel={old ? 'Save' : 'Create'} onSubmit={submit} onCancel={close}>
      <TextField
        label="Selector"
        model={selector}
        placeholder="all logins"
        hint={
          <>
            An expression such as <code>value.project == web</code> or <code>serviceaccount.namespace == prod</code>
          </>
        }
        autoFocus
      />
      <SelectField label="Bind type" model={type} options={['role', 'policy', 'service', 'node', 'templated-policy']} />
      <TextField
        label="Name"
        model={name}
        required
        hint={
          <>
            Can include values from the login, such as <code>{'web-${value.project}'}</code>
          </>
        }
      />
      <TextField label="Description" model={description} />
    </Form>
  );
}

function bindingRuleOperations([one, ...others]: BindingRule[]): Operation[] {
  if (!one || others.length > 0) return [];
  return [
    { action: 'edit', label: 'Edit rule', permissions: aclWritePermissions, run: () => editBindingRule(one.AuthMethod, one) },
    {
      action: 'delete',
      label: 'Delete rule',
      permissions: aclWritePermissions,
      async run() {
        await del(encodePath`acl/binding-rule/${one.ID}`);
        showToast('Binding rule deleted', { undo: () => put('acl/binding-rule', { ...one, ID: undefined }) });
      },
    },
  ];
}
