// A token's screen: its permissions and where they come from.
import { useSignal } from '@preact/signals';
import { grantNames, tokenTitle, type Policy, type Token } from '../../acl/objects.ts';
import { encodePath } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import { OperationButtons, useOperations } from '../../ui/operations.tsx';
import { LoadNotice } from '../../ui/notice.tsx';
import { screenURL, withQuery } from '../../ui/router.ts';
import { useObjectName } from '../../ui/screen.ts';
import { escapeInvisible, PropertyList, TimeAgo } from '../../ui/display.tsx';
import { copyToClipboard } from '../../ui/toast.tsx';
import { navigateToTokens, TokenExpiry, tokenOperations } from './tokens.tsx';

interface ExpandedToken extends Token {
  ExpandedPolicies: Policy[] | null;
  AgentACLDefaultPolicy: string;
}

export default function TokenScreen({ args: [id = ''] }: { args: string[] }) {
  const query = useQuery<ExpandedToken>(
    encodePath`acl/token/${id}` + '?expanded',
    t => t.AccessorID,
    t => [t],
  );
  const t = query.rows.value.get(id);
  return (
    <>
      <LoadNotice source={query} emptyText="This token does not exist, or no longer." />
      {t && <TokenDetails t={t} />}
    </>
  );
}

function TokenDetails({ t }: { t: ExpandedToken }) {
  const operations = tokenOperations([t], navigateToTokens);
  const secretVisible = useSignal(false);
  const policies = t.ExpandedPolicies ?? [];
  useOperations(operations);
  useObjectName(tokenTitle(t));
  return (
    <>
      <header class="title">
        <h1>{escapeInvisible(tokenTitle(t))}</h1>
        <OperationButtons operations={operations} />
      </header>
      <PropertyList
        items={[
          ['Accessor ID', <code>{t.AccessorID}</code>],
          [
            'Secret',
            t.SecretID === '<hidden>' ? (
              'only shown to those who may write tokens'
            ) : secretVisible.value ? (
              <code>{t.SecretID}</code>
            ) : (
              <button type="button" onClick={() => (secretVisible.value = true)}>
                Show
              </button>
            ),
          ],
          ['Rights from', escapeInvisible(grantNames(t).join(', ')) || 'nothing'],
          ['Expires', <TokenExpiry token={t} />],
          ['Created', <TimeAgo at={t.CreateTime} />],
          ['Logged in with', t.AuthMethod && escapeInvisible(t.AuthMethod)],
          ['Valid in', t.Local ? 'this datacenter' : 'all datacenters'],
        ]}
      />
      {secretVisible.value && (
        <p>
          <button type="button" onClick={() => void copyToClipboard(t.SecretID!)}>
            Copy the secret
          </button>
        </p>
      )}
      <p>
        <a href={withQuery(screenURL('acls', 'check'), { accessor: t.AccessorID })}>What may it do?</a>
      </p>
      <h2>Rules</h2>
      {policies.map(p => (
        <section key={p.Name}>
          <h3>
            {p.Name.startsWith('synthetic-policy-') ? (
              escapeInvisible(p.Description.replace('synthetic policy for ', ''))
            ) : (
              <a href={screenURL('acls', 'policies', p.ID)}>{escapeInvisible(p.Name)}</a>
            )}
          </h3>
          <pre class="text">{escapeInvisible((p.Rules ?? '').trim()) || 'no rules'}</pre>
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
