// All tokens, and the acts for one.
import { useSignal } from '@preact/signals';
import { anonymousAccessor, expiry, formatGrants, grantNames, tokenTitle, withoutSecrets, type Token } from '../../acl/objects.ts';
import { del, path, put } from '../../api/http.ts';
import { identity } from '../../api/identity.ts';
import { useQuery } from '../../api/live.ts';
import { agentNow } from '../../api/store.ts';
import { Buttons, useActs, type Act } from '../../ui/acts.tsx';
import { ask, dialog } from '../../ui/dialog.tsx';
import { Check, Field, Form } from '../../ui/form.tsx';
import { go, link } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { copy, say } from '../../ui/toast.tsx';
import { Ago, plain, span } from '../../ui/words.tsx';
import { unchanged, writesACL } from './frame.tsx';
import { GrantsField, grantsIn } from './grants.tsx';

const isOwn = (t: Token) => identity.value.kind === 'token' && identity.value.token.AccessorID === t.AccessorID;

/** The time that a token has left. */
export function Expires({ of }: { of: Token }) {
  switch (expiry(of.ExpirationTime, agentNow())) {
    case 'never':
      return <span class="quiet">never</span>;
    case 'expired':
      return <span class="critical">expired</span>;
    case 'soon':
      return <span class="warning">in {span(Date.parse(of.ExpirationTime!) - agentNow())}</span>;
    default:
      return <>in {span(Date.parse(of.ExpirationTime!) - agentNow())}</>;
  }
}

const columns: Column<Token>[] = [
  { title: 'Token', text: tokenTitle, width: 'minmax(20ch, 2fr)' },
  { title: 'Yours', text: t => (isOwn(t) ? 'yours' : ''), width: '6ch' },
  {
    title: 'Rights from',
    text: t => grantNames(t).join(', '),
    width: 'minmax(16ch, 3fr)',
    cell: t => plain(grantNames(t).join(', ')) || <span class="quiet">nothing</span>,
  },
  {
    title: 'Expires',
    text: t => expiry(t.ExpirationTime, agentNow()),
    by: t => Date.parse(t.ExpirationTime ?? '') || Infinity,
    cell: t => <Expires of={t} />,
    width: '10ch',
    right: true,
  },
  { title: 'Created', text: t => t.CreateTime, cell: t => <Ago at={t.CreateTime} />, width: '11ch', right: true },
  { title: 'Logged in with', text: t => t.AuthMethod ?? '', width: '16ch', wide: true },
  { title: 'Accessor', text: t => t.AccessorID, cell: t => <code>{t.AccessorID}</code>, width: '38ch', wide: true },
];

/** Shows the secret of a new token, for whom it is created. */
function created(t: Token): void {
  void dialog('Token created', close => (
    <>
      <p>Give this secret to the program or person that needs it. Whoever has it has the rights of the token.</p>
      <p class="command">
        <code>{t.SecretID}</code>
        <button type="button" autoFocus onClick={() => void copy(t.SecretID!)}>
          Copy
        </button>
      </p>
      <footer>
        <a class="button" href={link('acls', 'tokens', t.AccessorID)} onClick={() => close()}>
          Show the token
        </a>
        <button type="button" class="main" onClick={() => close()}>
          Close
        </button>
      </footer>
    </>
  ));
}

/** Creates a token, or changes one. */
const edit = (old?: Token) =>
  dialog(old ? `Change ${plain(tokenTitle(old))}` : 'New token', close => <TokenForm old={old} close={() => close()} />);

function TokenForm({ old, close }: { old?: Token; close: () => void }) {
  const about = useSignal(old?.Description ?? '');
  const rights = useSignal(old ? formatGrants(old) : '');
  const ttl = useSignal('');
  const local = useSignal(false);
  const submit = async () => {
    const grants = grantsIn(rights.value, old);
    if (old) {
      const at = path`acl/token/${old.AccessorID}`;
      await unchanged(at, old);
      await put(at, { AccessorID: old.AccessorID, Description: about.value, ...grants, Local: old.Local });
      close();
      return say('Token changed');
    }
    const t = await put<Token>('acl/token', {
      Description: about.value,
      ...grants,
      Local: local.value,
      ExpirationTTL: ttl.value.trim() || undefined,
    });
    close();
    created(t);
  };
  return (
    <Form act={old ? 'Save' : 'Create'} submit={submit} cancel={close}>
      <Field label="Description" of={about} autoFocus placeholder="web servers" />
      <GrantsField of={rights} roles />
      {!old && <Field label="Expires after" of={ttl} placeholder="never" hint="A time such as 8h or 30m; at least 1m" />}
      {!old && <Check label="Only valid in this datacenter" of={local} />}
    </Form>
  );
}

/** What can be done with tokens. gone is called after they were deleted. */
export function tokenActs(tokens: Token[], gone?: () => void): Act[] {
  const [one] = tokens;
  const several = tokens.length > 1;
  const remove = async () => {
    const own = tokens.some(isOwn);
    const sure = await ask({
      title: several ? `Delete ${tokens.length} tokens?` : `Delete ${plain(tokenTitle(one!))}?`,
      text: `Programs that use ${several ? 'them' : 'it'} are refused at once, and agents cannot register services any more with ${several ? 'them' : 'it'}.${own ? ' You use this token yourself: you will be signed out.' : ''}`,
      list: several ? tokens.map(t => plain(tokenTitle(t))) : undefined,
      command: several ? undefined : `ctl acl token delete -accessor-id ${one!.AccessorID}`,
      act: 'Delete',
    });
    if (!sure) return;
    for (const t of tokens.toSorted((a, b) => Number(isOwn(a)) - Number(isOwn(b)))) await del(path`acl/token/${t.AccessorID}`);
    say(several ? `${tokens.length} tokens deleted` : 'Token deleted');
    gone?.();
  };
  const blocked = tokens.some(t => t.AccessorID === anonymousAccessor)
    ? 'the anonymous token has the rights of requests without a token'
    : undefined;
  const all: Act[] = [{ action: 'delete', label: 'Delete…', needs: writesACL, blocked, run: remove }];
  if (several || !one) return all;
  return [
    { action: 'edit', label: 'Change', needs: writesACL, run: () => edit(one) },
    {
      action: 'copy-to',
      label: 'Clone',
      needs: writesACL,
      run: async () => created(await put<Token>(path`acl/token/${one.AccessorID}/clone`, { Description: `copy of ${tokenTitle(one)}` })),
    },
    ...all,
  ];
}

export default function Tokens() {
  const add: Act[] = [{ action: 'new', label: 'New token', needs: writesACL, run: () => edit() }];
  useActs(add);
  return (
    <Table
      key={identity.value.kind === 'token' ? identity.value.token.AccessorID : ''}
      label="tokens"
      of={useQuery<Token>('acl/tokens', t => t.AccessorID, withoutSecrets)}
      columns={columns}
      href={t => link('acls', 'tokens', t.AccessorID)}
      acts={tokenActs}
      tools={<Buttons acts={add} />}
      none="There are no tokens."
      problem={t => ['soon', 'expired'].includes(expiry(t.ExpirationTime, agentNow()))}
    />
  );
}

/** Leads back to the list. */
export const toTokens = () => void go(link('acls', 'tokens'));
