// What is shown in place of rows, or beside old ones.
import type { Live } from '../api/rows.ts';
import { identity } from '../api/identity.ts';
import { lacking, missingIn, ruleFor, type Need } from '../api/rights.ts';
import { expired } from '../api/session.ts';
import { askToken } from './account.tsx';
import { place } from './router.ts';
import { Ago, plain } from './words.tsx';
import { copy } from './toast.tsx';

/** Why there is no answer. The agent may respond itself, and be without a leader or unable to reach another datacenter. */
function lostText(text: string): string {
  if (!text) return 'The agent does not respond';
  if (/Remote DC|No path to datacenter/.test(text)) return `No server of ${plain(place.value.dc)} responds`;
  return `The agent responds with an error: ${plain(text)}`;
}

/**
 * Says why rows are missing or old: still loading, not permitted, the agent does not respond. Shows nothing while they are live,
 * except `none` if there are none: "No services are registered."
 */
export function Notice({ of, none }: { of: Live<unknown>; none?: string }) {
  const state = of.state.value, empty = of.rows.value.size === 0;
  switch (state.kind) {
    case 'loading':
      return empty ? <p class="notice slow" role="status">Loading…</p> : null;
    case 'refused':
      // The sign-in replaces the text about a token that has ended.
      return expired() ? null : <p class="notice" role="status">{plain(state.text) || 'You may not read this.'} <Permit needs={refused(state.text) ?? of.needs} /></p>;
    case 'lost':
      return <p class="notice lost" role="status">{lostText(state.text)}{!empty && <>: this is the state of <Ago at={state.since} /></>}. Trying again.</p>;
  }
  if (!empty || !none) return null;
  // Until the permissions are known, "there are none" could be wrong.
  const missing = lacking(of.needs ?? []);
  return missing ? <p class="notice">{missing.length > 0 ? <>Nothing that you may read. <Permit needs={missing} /></> : none}</p> : null;
}

/** The permission that a refusal names, as a list. */
function refused(text: string): Need[] | undefined {
  const need = missingIn(text);
  return need && [need];
}

/** What permits something: rules, or another token. */
function Permit({ needs = [] }: { needs?: readonly Need[] }) {
  const rule = needs.map(n => ruleFor(n)).join(' ');
  return (
    <>
      {rule && <>{needs.length > 1 ? 'These rules permit' : 'This rule permits'} it: <code>{plain(rule)}</code> <button type="button" onClick={() => void copy(rule)}>Copy</button></>}{' '}
      {(identity.value.kind === 'anonymous' || identity.value.kind === 'token') && (
        <button type="button" onClick={() => void askToken()}>{identity.value.kind === 'token' ? 'Use another token' : 'Sign in'}</button>
      )}
    </>
  );
}
