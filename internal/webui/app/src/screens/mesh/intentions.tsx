// Who may call whom: intentions in the order in which they decide, and the answer for two services.
import { useSignal, type Signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { useQuery, useTopic } from '../../api/live.ts';
import { del, get, path, put } from '../../api/http.ts';
import { lacking, type Need } from '../../api/rights.ts';
import { token } from '../../api/session.ts';
import {
  allServices,
  byPrecedence,
  sameSource,
  sourceOf,
  withSource,
  type Intention,
  type IntentionsEntry,
  type Source,
} from '../../mesh/calls.ts';
import { Buttons, useActs, type Act } from '../../ui/acts.tsx';
import { dialog } from '../../ui/dialog.tsx';
import { Choice, Field, Form } from '../../ui/form.tsx';
import { link, param, setParams } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { say } from '../../ui/toast.tsx';
import { args, plain } from '../../ui/words.tsx';
import { Command } from '../../ui/commandline.tsx';

/** The key of an intention. */
const idOf = (i: Pick<Intention, 'SourceName' | 'SourcePeer' | 'DestinationName'>) =>
  JSON.stringify([i.SourceName, i.SourcePeer ?? '', i.DestinationName]);

/** A service in sentences and lists. */
export const serviceName = (name: string, peer?: string): string =>
  (name === allServices ? 'all services' : plain(name)) + (peer ? ` of ${plain(peer)}` : '');

type Decision = Pick<Intention, 'Action' | 'Permissions'>;

/** The result of an intention as text; undefined is an unknown default. */
function resultText(of: Decision | undefined): string {
  const n = of?.Permissions?.length ?? 0;
  if (n > 0) return n === 1 ? '1 permission' : `${n} permissions`;
  return { allow: 'allowed', deny: 'denied', '': 'unknown' }[of?.Action ?? ''];
}

/** The result of an intention: sign, word and colour. */
function Result({ of }: { of: Decision | undefined }) {
  const kind = of?.Permissions?.length ? 'some' : (of?.Action ?? '');
  const [sign, look] = { some: ['!', 'warning'], allow: ['✓', 'passing'], deny: ['✕', 'critical'], '': ['?', 'quiet'] }[kind];
  return (
    <span class={`state ${look}`}>
      <i aria-hidden="true">{sign}</i> {resultText(of)}
    </span>
  );
}

const columns: Column<Intention>[] = [
  {
    title: 'From',
    text: i => (i.SourceName === allServices ? 'all services *' : i.SourceName) + (i.SourcePeer ? ` of ${i.SourcePeer}` : ''),
    cell: i => serviceName(i.SourceName, i.SourcePeer),
    width: 'minmax(16ch, 1fr)',
  },
  {
    title: 'To',
    text: i => (i.DestinationName === allServices ? 'all services *' : i.DestinationName),
    cell: i => serviceName(i.DestinationName),
    width: 'minmax(16ch, 1fr)',
  },
  { title: 'Calls', text: resultText, cell: i => <Result of={i} />, width: '15ch' },
  // The deciding ones first; equal ones in the agents' order.
  { title: 'Precedence', text: i => String(i.Precedence), by: i => -i.Precedence, width: '11ch', right: true },
  { title: 'Description', text: i => i.Description ?? '', width: 'minmax(12ch, 2fr)' },
];

/** Permissions for changes of who may call a service. */
const writes = (destination: string): Need[] => [{ resource: 'intention', name: destination, access: 'write' }];

/** Reads the entry with all intentions for a destination. Letter case does not distinguish names of entries. */
const read = async (destination: string): Promise<IntentionsEntry> =>
  (await get<IntentionsEntry[]>('config/service-intentions')).find(e => e.Name.toLowerCase() === destination.toLowerCase()) ?? {
    Kind: 'service-intentions',
    Name: destination,
  };

/**
 * Replaces the rule for a source, removes it if `next` is absent, or adds it. `before` is the rule as it was read: if somebody else has changed
 * it since, nothing is written. Changes of the destination's other rules do not matter.
 */
async function write(
  destination: string,
  source: string,
  peer: string,
  before: Source | undefined,
  next: Source | undefined,
): Promise<void> {
  for (;;) {
    const now = await read(destination);
    const at = sourceOf(now, source, peer);
    if (!sameSource(at, before)) {
      throw new Error(
        before
          ? `Somebody else has ${at ? 'changed' : 'deleted'} this intention. Close this to see it as it is now.`
          : 'There is an intention from this service to that one.',
      );
    }
    const entry = withSource(now, source, peer, next);
    const only = { query: { cas: now.ModifyIndex ?? 0 } };
    if (entry.Sources!.length > 0 ? await put('config', entry, only) : await del(path`config/service-intentions/${destination}`, only))
      return;
  }
}

const edit = (old?: Intention, from = '', to = '') =>
  dialog(
    old ? `Calls from ${serviceName(old.SourceName, old.SourcePeer)} to ${serviceName(old.DestinationName)}` : 'New intention',
    close => <IntentionForm old={old} from={from} to={to} close={() => close()} />,
  );

function IntentionForm({ old, from, to, close }: { old?: Intention; from: string; to: string; close: () => void }) {
  const source = useSignal(old?.SourceName ?? from);
  const destination = useSignal(old?.DestinationName ?? to);
  const action = useSignal<string>(old?.Action ?? 'allow');
  const about = useSignal(old?.Description ?? '');
  const services = useTopic('services');
  const permissions = old?.Permissions?.length ?? 0;
  const before: Source | undefined = old && {
    Name: old.SourceName,
    Peer: old.SourcePeer,
    Action: old.Action,
    Permissions: old.Permissions,
    Description: old.Description,
  };
  const submit = async () => {
    const peer = old?.SourcePeer ?? '';
    const name = source.value.trim();
    const at = destination.value.trim();
    const now = old && sourceOf(await read(at), name, peer);
    await write(at, name, peer, before, { ...now, Name: name, ...(permissions ? {} : { Action: action.value }), Description: about.value });
    close();
    say(old ? 'Intention changed' : 'Intention created');
  };
  return (
    <Form act={old ? 'Save' : 'Create'} submit={submit} cancel={close}>
      {!old && (
        <>
          <datalist id="intention-services">
            <option value="*" />
            {[...services.rows.value.values()].map(s => (
              <option key={s.Name} value={s.Name} />
            ))}
          </datalist>
          <Field label="From" of={source} required list="intention-services" autoFocus hint="A service, or * for all" />
          <Field label="To" of={destination} required list="intention-services" />
        </>
      )}
      {permissions > 0 ? (
        <p>
          Its permissions decide about each HTTP request.{' '}
          <a href={link('config', 'service-intentions', old!.DestinationName)} onClick={close}>
            Change them
          </a>
        </p>
      ) : (
        <Choice label="Calls are" of={action} words={['allow', 'deny']} texts={{ allow: 'allowed', deny: 'denied' }} />
      )}
      <Field label="Description" of={about} />
    </Form>
  );
}

function actsOf(all: Intention[]): Act[] {
  const needs = all.flatMap(i => writes(i.DestinationName));
  const [one] = all;
  const remove: Act = {
    action: 'delete',
    label: 'Delete',
    needs,
    async run() {
      const gone: [Intention, Source][] = [];
      for (const i of all) {
        const rule = sourceOf(await read(i.DestinationName), i.SourceName, i.SourcePeer ?? '');
        if (!rule) continue;
        await write(i.DestinationName, i.SourceName, i.SourcePeer ?? '', rule, undefined);
        gone.push([i, rule]);
      }
      say(gone.length === 1 ? 'Intention deleted' : `${gone.length} intentions deleted`, {
        undo: async () => {
          for (const [i, rule] of gone) await write(i.DestinationName, i.SourceName, i.SourcePeer ?? '', undefined, rule);
        },
      });
    },
  };
  return all.length === 1 ? [{ action: 'edit', label: 'Change', needs, run: () => edit(one) }, remove] : [remove];
}

/**
 * Whether calls are allowed without an intention; null until there is an answer, undefined if it is not known. An intention for all calls
 * hides the default, and then it is not shown.
 */
function useDefault(intentions: unknown): Signal<boolean | undefined | null> {
  const byDefault = useSignal<boolean | undefined | null>(null);
  useEffect(
    () =>
      void get<{ Allowed: boolean }>('connect/intentions/check', { query: { source: allServices, destination: allServices } }).then(
        a => (byDefault.value = a.Allowed),
        () => (byDefault.value = undefined),
      ),
    [intentions, token.value],
  );
  return byDefault;
}

/** The answer of /v1/connect/intentions/check?explain. */
interface Answer {
  Allowed: boolean;
  Reason: string;
  Intention?: Intention;
}

const everyService: Need = { resource: 'service', access: 'read' };

/** "May A call B?" The services are in the address. */
function Question({ intentions }: { intentions: unknown }) {
  const from = useSignal(param('from').peek());
  const to = useSignal(param('to').peek());
  const answer = useSignal<Answer | undefined>(undefined);
  const problem = useSignal('');
  const services = useTopic('services');
  const a = from.value.trim();
  const b = to.value.trim();
  useEffect(() => setParams({ from: a, to: b }), [a, b]);
  useEffect(() => {
    answer.value = undefined;
    problem.value = '';
    if (!a || !b) return;
    const stop = new AbortController();
    const timer = setTimeout(
      () =>
        void get<Answer>('connect/intentions/check', { query: { source: a, destination: b, explain: true }, signal: stop.signal }).then(
          x => (answer.value = x),
          e => !stop.signal.aborted && (problem.value = (e as Error).message),
        ),
      150,
    );
    return () => (clearTimeout(timer), stop.abort());
  }, [a, b, token.value, intentions]);
  const r = answer.value;
  const i = r?.Intention;
  // Whoever may not read all services does not know whether one is registered.
  const all = services.state.value.kind === 'live' && lacking([everyService])?.length === 0;
  const unregistered = all && r ? [...new Set([a, b])].filter(s => s !== allServices && !services.rows.value.has(s)) : [];
  return (
    <section class="question" aria-label="May one service call another?">
      <datalist id="all-services">
        {[...services.rows.value.values()].map(s => (
          <option key={s.Name} value={s.Name} />
        ))}
      </datalist>
      <div class="row">
        <Field label="May this service" of={from} list="all-services" placeholder="service" />
        <Field label="call this one?" of={to} list="all-services" placeholder="service" />
        <div role="status" class="answer">
          {problem.value && <span class="problem">{plain(problem.value)}</span>}
          {r && (
            <>
              {i?.Permissions?.length ? (
                <strong class="warning">! Some requests</strong>
              ) : (
                <strong class={r.Allowed ? 'passing' : 'critical'}>
                  <span aria-hidden="true">{r.Allowed ? '✓ ' : '✕ '}</span>
                  {r.Allowed ? 'Yes' : 'No'}
                </strong>
              )}{' '}
              {i ? (
                <>
                  because of the intention from {serviceName(i.SourceName)} to {serviceName(i.DestinationName)}
                </>
              ) : (
                `because the default of the cluster ${r.Allowed ? 'allows' : 'denies'} calls: no intention is about this one`
              )}
              {!i && (
                <>
                  {' '}
                  <button type="button" onClick={() => void edit(undefined, a, b)}>
                    New intention
                  </button>
                </>
              )}
            </>
          )}
        </div>
      </div>
      {unregistered.length > 0 && (
        <p class="warning" role="status">
          ! {unregistered.map(plain).join(' and ')} {unregistered.length > 1 ? 'are' : 'is'} not registered. Is the name right?
        </p>
      )}
      {r && a !== allServices && b !== allServices && (
        <p>
          <a href={link('services', a, 'calls', b)}>All conditions for these calls</a>
        </p>
      )}
      {r && <Command text={`ctl intention check ${args(a, b)}`} />}
    </section>
  );
}

export default function Intentions() {
  const add: Act[] = [{ action: 'new', label: 'New intention', run: () => edit(undefined, param('from').peek(), param('to').peek()) }];
  useActs(add);
  const all = useQuery<Intention>('connect/intentions', idOf, rows => rows.toSorted(byPrecedence));
  const byDefault = useDefault(all.rows.value).value;
  return (
    <>
      <Question intentions={all.rows.value} />
      <Table
        label="intentions"
        of={all}
        columns={columns}
        sort="Precedence"
        acts={actsOf}
        tools={<Buttons acts={add} />}
        none={`There are no intentions: the default of the cluster ${byDefault === undefined || byDefault === null ? 'decides about' : byDefault ? 'allows' : 'denies'} all calls.`}
      />
    </>
  );
}
