// "May this token do that?", answered with the rule that decides.
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { tokenTitle, withoutSecrets, type Token } from '../../acl/objects.ts';
import { identity } from '../../api/identity.ts';
import { useQuery } from '../../api/live.ts';
import { authorize, hasName, needText, ruleFor, type Need, type Verdict } from '../../api/rights.ts';
import { token } from '../../api/session.ts';
import { Choice, Field } from '../../ui/form.tsx';
import { param, setParams } from '../../ui/router.ts';
import { arg, plain } from '../../ui/words.tsx';
import { Command } from '../../ui/commandline.tsx';
import { copy } from '../../ui/toast.tsx';
import { resources } from './policies.tsx';

/** The question is in the address, so that a link shows others the same. */
export default function CheckScreen() {
  const accessor = param('accessor').value;
  const need: Need = {
    resource: param('for').value || 'key',
    name: param('name').value,
    access: (param('access').value || 'read') as Need['access'],
  };
  const resource = useSignal(need.resource);
  const name = useSignal(need.name ?? '');
  const access = useSignal<string>(need.access);
  const answer = useSignal<Verdict | undefined>(undefined);
  const problem = useSignal('');
  const tokens = useQuery<Token>('acl/tokens', t => t.AccessorID, withoutSecrets);
  const named = hasName(need.resource);
  useEffect(() => {
    if (access.value === 'list' && resource.value !== 'key') access.value = 'read';
    setParams({ for: resource.value, name: hasName(resource.value) ? name.value : '', access: access.value });
  }, [resource.value, name.value, access.value]);
  const asked = !named || need.name !== '';
  useEffect(() => {
    answer.value = undefined;
    if (!asked) return;
    let current = true;
    const timer = setTimeout(
      () =>
        void authorize([need], { accessor: accessor || undefined }).then(
          ([v]) => current && ((answer.value = v), (problem.value = '')),
          e => current && ((answer.value = undefined), (problem.value = (e as Error).message)),
        ),
      150,
    );
    return () => (clearTimeout(timer), (current = false));
  }, [accessor, needText(need), token.value]);
  const others = [...tokens.rows.value.values()];
  const who = identity.value;
  const v = answer.value;
  return (
    <>
      <h1>May this token do that?</h1>
      <div class="row">
        <label>
          Token
          <select value={accessor} onChange={e => setParams({ accessor: e.currentTarget.value })}>
            <option value="">{who.kind === 'token' ? `yours: ${plain(who.title)}` : 'requests without a token'}</option>
            {others.map(t => (
              <option key={t.AccessorID} value={t.AccessorID}>
                {plain(tokenTitle(t))}
              </option>
            ))}
          </select>
        </label>
        <Choice label="Access" of={access} words={need.resource === 'key' ? ['read', 'list', 'write'] : ['read', 'write']} />
        <Choice label="To" of={resource} words={resources} />
        {named && <Field label="Name" of={name} />}
      </div>
      <div role="status" class="answer">
        {problem.value && <p class="problem">{plain(problem.value)}</p>}
        {!asked && <p class="quiet">Enter {need.resource === 'key' ? 'a key' : `the name of ${/^[aeiou]/.test(need.resource) ? 'an' : 'a'} ${need.resource}`}.</p>}
        {asked && v && (
          <>
            <p>
              <strong class={v.allow ? 'passing' : 'critical'}>
                <span aria-hidden="true">{v.allow ? '✓ ' : '✕ '}</span>
                {v.allow ? 'Yes' : 'No'}
              </strong>
            </p>
            {v.rule ? (
              <p>
                This rule in {v.policy.startsWith('synthetic-policy-') ? 'an identity of the token' : <>the policy {plain(v.policy)}</>}{' '}
                decides: <code>{plain(v.rule)}</code>
              </p>
            ) : (
              <p>No rule is about it, so the default of the cluster decides: {v.allow ? 'allow' : 'deny'}.</p>
            )}
            {!v.allow && (
              <p>
                This rule would permit it: <code>{plain(ruleFor(v))}</code>{' '}
                <button type="button" onClick={() => void copy(ruleFor(v))}>
                  Copy
                </button>
              </p>
            )}
          </>
        )}
      </div>
      <Command
        text={[
          'ctl acl explain',
          accessor && `-accessor-id ${accessor}`,
          `${need.resource}:${need.access}`,
          named && need.name && arg(need.name),
        ]
          .filter(Boolean)
          .join(' ')}
      />
    </>
  );
}
