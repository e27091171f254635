// One token: what it may do, and from where it has its rights.
import { useSignal } from '@preact/signals';
import { grantNames, tokenTitle, type Policy, type Token } from '../../acl/objects.ts';
import { path } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { Buttons, useActs } from '../../ui/acts.tsx';
import { Notice } from '../../ui/notice.tsx';
import { link, withQuery } from '../../ui/router.ts';
import { useName } from '../../ui/screen.ts';
import { Ago, Facts, plain } from '../../ui/words.tsx';
import { copy } from '../../ui/toast.tsx';
import { Expires, tokenActs, toTokens } from './tokens.tsx';

interface Expanded extends Token {
  ExpandedPolicies: Policy[] | null;
  AgentACLDefaultPolicy: string;
}

export default function OneToken({ args: [id = ''] }: { args: string[] }) {
  const of = useQuery<Expanded>(
    path`acl/token/${id}` + '?expanded',
    t => t.AccessorID,
    t => [t],
  );
  const t = of.rows.value.get(id);
  return (
    <>
      <Notice of={of} none="This token does not exist, or no longer." />
      {t && <Details t={t} />}
    </>
  );
}

function Details({ t }: { t: Expanded }) {
  const acts = tokenActs([t], toTokens);
  const shown = useSignal(false);
  const policies = t.ExpandedPolicies ?? [];
  useActs(acts);
  useName(tokenTitle(t));
  return (
    <>
      <header class="title">
        <h1>{plain(tokenTitle(t))}</h1>
        <Buttons acts={acts} />
      </header>
      <Facts
        of={[
          ['Accessor ID', <code>{t.AccessorID}</code>],
          [
            'Secret',
            t.SecretID === '<hidden>' ? (
              'only shown to those who may write tokens'
            ) : shown.value ? (
              <code>{t.SecretID}</code>
            ) : (
              <button type="button" onClick={() => (shown.value = true)}>
                Show
              </button>
            ),
          ],
          ['Rights from', plain(grantNames(t).join(', ')) || 'nothing'],
          ['Expires', <Expires of={t} />],
          ['Created', <Ago at={t.CreateTime} />],
          ['Logged in with', t.AuthMethod && plain(t.AuthMethod)],
          ['Valid in', t.Local ? 'this datacenter' : 'all datacenters'],
        ]}
      />
      {shown.value && (
        <p>
          <button type="button" onClick={() => void copy(t.SecretID!)}>
            Copy the secret
          </button>
        </p>
      )}
      <p>
        <a href={withQuery(link('acls', 'check'), { accessor: t.AccessorID })}>What may it do?</a>
      </p>
      <h2>Rules</h2>
      {policies.map(p => (
        <section key={p.Name}>
          <h3>
            {p.Name.startsWith('synthetic-policy-') ? (
              plain(p.Description.replace('synthetic policy for ', ''))
            ) : (
              <a href={link('acls', 'policies', p.ID)}>{plain(p.Name)}</a>
            )}
          </h3>
          <pre class="text">{plain((p.Rules ?? '').trim()) || 'no rules'}</pre>
        </section>
      ))}
      <p class="quiet">
        {policies.length === 0
          ? 'It has no rules. '
          : 'If several rules match a name, the exact one decides, then the one with the longest prefix. '}
        Without a matching rule, the answer is {t.AgentACLDefaultPolicy === 'allow' ? 'yes' : 'no'}.
      </p>
    </>
  );
}
