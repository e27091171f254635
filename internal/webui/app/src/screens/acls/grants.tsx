// The grants field of the token and role forms.
import { useSignal, type Signal } from '@preact/signals';
import type { Grants, Link } from '../../acl/objects.ts';
import { parseGrants } from '../../acl/objects.ts';
import { useQuery } from '../../api/live.ts';
import { route } from '../../ui/router.ts';
import { TextArea } from '../../ui/form.tsx';
import { escapeInvisible } from '../../ui/display.tsx';

const byID = (o: Link) => o.ID!;

/** Edits grants, one per line. Policies and, for tokens, roles can be picked from a list. */
export function GrantsField({ model, roles }: { model: Signal<string>; roles?: boolean }) {
  const policies = useQuery<Link>('acl/policies', byID);
  const allRoles = useQuery<Link>('acl/roles', byID);
  const names = [
    ...[...policies.rows.value.values()].map(p => `policy ${p.Name}`),
    ...(roles ? [...allRoles.rows.value.values()].map(r => `role ${r.Name}`) : []),
  ].filter(line => !model.value.split('\n').includes(line));
  const chosen = useSignal('');
  const addChosenLine = () => {
    model.value = [model.value.trimEnd(), chosen.value].filter(Boolean).join('\n');
    chosen.value = '';
  };
  return (
    <>
      <TextArea
        label="Permissions"
        model={model}
        rows={5}
        hint={
          <>
            One per line: <code>policy NAME</code>,{' '}
            {roles && (
              <>
                <code>role NAME</code>,{' '}
              </>
            )}
            <code>service NAME</code> (service identity), <code>node NAME</code> (node identity) or <code>template NAME VALUE</code>
          </>
        }
      />
      {names.length > 0 && (
        <div class="row">
          <label>
            Add a {roles ? 'role or policy' : 'policy'}
            <select value={chosen.value} onChange={e => (chosen.value = e.currentTarget.value)}>
              <option value="">Select…</option>
              {names.map(line => (
                <option key={line} value={line}>
                  {escapeInvisible(line)}
                </option>
              ))}
            </select>
          </label>
          {/* Not on each selection change: moving through the list with the keyboard would add every line on the way. */}
          <button type="button" onClick={addChosenLine}>
            Add
          </button>
        </div>
      )}
    </>
  );
}

/** Parses a form's grants, and throws for an invalid line. */
export function parseGrantsOrThrow(text: string, old?: Grants): Grants {
  const { grants, invalidLine } = parseGrants(text, route.value.dc, old);
  if (invalidLine !== undefined) throw new Error(`Invalid line "${invalidLine}". Use a format such as "policy NAME" or "service NAME".`);
  return grants;
}
