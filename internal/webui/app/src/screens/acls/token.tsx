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
      <LoadNotice source={query} emptyText="Token not found. It may have been deleted." />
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
          ['AccessorID', <code>{t.AccessorID}</code>],
          [
            'SecretID',
            t.SecretID === '<hidden>' ? (
              'hidden (requires acl:write)'
            ) : secretVisible.value ? (
              <code>{t.SecretID}</code>
            ) : (
              <button type="button" onClick={() => (secretVisible.value = true)}>
                Show
              </button>
            ),
          ],
          ['Permissions', escapeInvisible(grantNames(t).join(', ')) || 'none'],
          ['Expires', <TokenExpiry token={t} />],
          ['Created', <TimeAgo at={t.CreateTime} />],
          ['Auth method', t.AuthMethod && escapeInvisible(t.AuthMethod)],
          ['Scope', t.Local ? 'local (this datacenter)' : 'global (all datacenters)'],
        ]}
      />
      {secretVisible.value && (
        <p>
          <button type="button" onClick={() => void copyToClipboard(t.SecretID!)}>
            Copy SecretID
          </button>
        </p>
      )}
      <p>
        <a href={withQuery(screenURL('acls', 'check'), { accessor: t.AccessorID })}>Check this token’s permissions</a>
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
          <pre class="text">{escapeInvisible((p.Rules ?? '').trim()) || 'No rules'}</pre>
        </section>
      ))}
      <p class="quiet">
        {policies.length === 0
          ? 'This token has no rules. '
          : 'If several rules match a name, an exact match takes precedence, followed by the longest prefix. '}
        Requests that match no rule are {t.AgentACLDefaultPolicy === 'allow' ? 'allowed' : 'denied'}.
      </p>
    </>
  );
}
