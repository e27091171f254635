// The servers of Raft: who leads, who votes, who lags behind, and what the loss of each would mean.
import { del, post } from '../api/http.ts';
import { useQuery, useTopic } from '../api/live.ts';
import { useDerived } from '../cluster/derived.ts';
import { healthy, loss, servers, type Judged, type Server } from '../cluster/servers.ts';
import { milliseconds, took } from '../cluster/text.ts';
import { ServersVerdict, verdict } from '../cluster/verdict.tsx';
import type { Act } from '../ui/acts.tsx';
import { ask } from '../ui/dialog.tsx';
import { link } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { say } from '../ui/toast.tsx';
import { Ago, arg, Facts, plain, stale, State } from '../ui/words.tsx';

/** A server with what its loss would mean. */
interface Row extends Server {
  loss: ReturnType<typeof loss>;
}

const role = (s: Server): string => (s.Leader ? 'leader' : s.Voter ? 'voter' : 'non-voter');
const health = (s: Server): string => (s.gossip === 'failed' || s.gossip === 'left' ? s.gossip : healthy(s) ? 'healthy' : 'unhealthy');
const contact = (s: Server): number | undefined => (s.judged && !s.Leader ? milliseconds(s.judged.LastContact) : undefined);

const columns: Column<Row>[] = [
  { title: 'Server', text: s => s.name, width: 'minmax(12ch, 1fr)', fit: true },
  { title: 'Role', text: role, by: s => ['leader', 'voter', 'non-voter'].indexOf(role(s)), width: '9ch' },
  { title: 'Health', text: health, by: s => Number(healthy(s)), cell: s => <State of={healthy(s) ? 'passing' : 'critical'} word={health(s)} />, width: '11ch' },
  { title: 'If it goes', text: s => s.loss.text, cell: s => (s.loss.health ? <State of={s.loss.health} word={s.loss.text} /> : s.loss.text), width: '15ch' },
  { title: 'Behind', text: s => (s.behind === undefined ? '' : String(s.behind)), by: s => -(s.behind ?? 0), width: '7ch', right: true, measured: true },
  { title: 'Contact', text: s => took(contact(s)), by: s => -(contact(s) ?? 0), width: '8ch', right: true, measured: true },
  { title: 'Address', text: s => s.Address, width: 'minmax(15ch, 1fr)', fit: true },
  { title: 'Version', text: s => s.judged?.Version ?? '', width: '8ch', wide: true },
  { title: 'Stable since', text: s => s.judged?.StableSince ?? '', cell: s => s.judged && <Ago at={s.judged.StableSince} />, width: '11ch', wide: true },
];

async function transfer(s: Server): Promise<void> {
  if (!await ask({
    title: `Transfer leadership to ${s.name}?`, text: 'Writes wait for a moment, until the new leader is in office.',
    command: `ctl operator raft transfer-leader -id=${arg(s.ID)}`, act: 'Transfer', undoable: true,
  })) return;
  await post('operator/raft/transfer-leader', undefined, { query: { id: s.ID } });
  say(`${s.name} leads`);
}

async function remove(s: Row): Promise<void> {
  const alive = s.gossip === 'alive' ? ' Its agent is alive; have it leave instead: run ctl leave there.' : '';
  if (!await ask({
    title: `Remove ${s.name} from Raft?`, text: `${s.loss.health === 'critical' ? 'Without it there is no quorum: nothing can be written.' : s.loss.text === 'unknown' ? 'Whether the other servers keep the quorum is unknown.' : 'The other servers keep the quorum.'} To return, it must start with an empty data directory.${alive}`,
    list: [`${s.name} (${s.Address})`], typed: s.name, command: `ctl operator raft remove-peer -id=${arg(s.ID)}`, act: 'Remove',
  })) return;
  await del('operator/raft/peer', { query: { id: s.ID } });
  say(`${s.name} is removed from Raft`);
}

function acts([s, ...more]: Row[]): Act[] {
  if (!s || more.length > 0) return [];
  const needs: Act['needs'] = [{ resource: 'operator', access: 'write' }];
  return [
    {
      action: 'transfer-leader', label: 'Transfer leadership…', needs,
      blocked: s.Leader ? `${s.name} leads already; choose the server that should` : s.Voter ? '' : `${s.name} has no vote`,
      run: () => transfer(s),
    },
    { action: 'delete', label: 'Remove…', needs, blocked: stale.value ? 'removing a peer needs a leader' : '', run: () => remove(s) },
  ];
}

export default function Raft() {
  const raft = useTopic('raft'), members = useTopic('members');
  const judged = useQuery<Judged>('operator/autopilot/state', j => j.ID, data => Object.values(data.Servers ?? {}));
  const rows = useDerived<Row>([raft], () => {
    const known = judged.state.value.kind === 'live' ? judged.rows.value : new Map<string, Judged>(); // without a leader autopilot does not answer
    const q = verdict.value?.Servers, all = servers(raft.rows.value.get('raft'), members.rows.value.values(), known.values(), q);
    return new Map(all.map(s => [s.ID, { ...s, loss: loss(q, s) }]));
  });
  const now = raft.rows.value.get('raft');
  const leader = [...rows.rows.value.values()].find(s => s.Leader);
  return (
    <>
      {now && <Facts of={[
        ['Leader', leader ? <a href={link('nodes', leader.name)}>{plain(leader.name)}</a> : <State of="critical" word="none" />],
        ['Servers', <ServersVerdict />],
        ['Committed', `${now.Commit} in term ${now.Term}, ${now.Applied >= now.Commit ? 'all' : now.Applied} applied`],
        ['Snapshot', now.Snapshot ? `at ${now.Snapshot}` : 'none yet'],
      ]} />}
      <Table label="servers" of={rows} columns={columns} sort="Role" problem={s => !healthy(s)} acts={acts} href={s => link('nodes', s.name)}
        none="Raft has no servers: the cluster has not been bootstrapped (bootstrap_expect)." />
    </>
  );
}
