// What is wrong now, the worst first; the state of the cluster in a line; the latest changes.
import { useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import type { Live } from '../api/rows.ts';
import { lacking } from '../api/rights.ts';
import { useChanges } from '../cluster/changes.ts';
import { useDerived } from '../cluster/derived.ts';
import { stateOf } from '../cluster/members.tsx';
import { reasonFor } from '../cluster/reason.ts';
import { plural } from '../cluster/text.ts';
import { timeOf, type Entry } from '../cluster/timeline.ts';
import { troubles, type Trouble } from '../cluster/troubles.ts';
import { ServersVerdict, verdict } from '../cluster/verdict.tsx';
import { link } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { Facts, healthOf, plain, Signed, stale, State } from '../ui/words.tsx';
import { Command } from '../ui/commandline.tsx';

/** The number of changes below the table. */
const latest = 10;

/** The number of failing checks that leaves room for the changes. */
const worstFew = 12;

const reason = ({ check: c }: Trouble): string => reasonFor(c) || (healthOf(c) === 'maintenance' ? 'no reason given' : c.Status);

const columns: Column<Trouble>[] = [
  { title: 'Failing', text: t => t.name, width: 'minmax(16ch, 1fr)', fit: true, phone: 1 },
  { title: 'Health', text: t => healthOf(t.check), by: t => t.rank, cell: t => <State of={healthOf(t.check)} />, width: '13ch', phone: 2 },
  { title: 'Node', text: t => t.check.Node, width: 'minmax(12ch, 1fr)', fit: true },
  { title: 'Healthy', text: t => t.healthy, width: '11ch' },
  { title: 'Reason', text: reason, width: 'minmax(24ch, 4fr)', phone: 3 },
  { title: 'Check', text: t => t.check.Name || t.check.CheckID, width: 'minmax(14ch, 1fr)', wide: true },
];

/** The latest change of each object, so that one that fails again and again does not hide the others. */
function newest(list: Entry[]): Entry[] {
  const seen = new Set<string>();
  return list.filter(e => e.text && !seen.has(`${e.kind} ${e.object}`) && seen.add(`${e.kind} ${e.object}`));
}

/** "12 services, 2 critical", as a link; undefined if the token may not read them. */
function count<Row>(live: Live<Row>, noun: string, bad: (row: Row) => boolean, word: string, to: string) {
  const rows = [...live.rows.value.values()], n = rows.filter(bad).length;
  if (live.state.value.kind === 'refused' || (rows.length === 0 && lacking(live.needs ?? [])?.length !== 0)) return undefined;
  return <a href={link(to)}>{plural(rows.length, noun)}{n > 0 && `, ${n} ${word}`}</a>;
}

export default function Overview() {
  const failing = useTopic('checks:failing'), services = useTopic('services'), raft = useTopic('raft'), members = useTopic('members');
  const changes = useChanges();
  const rows = useDerived<Trouble>([failing, services], () => troubles(failing.rows.value.values(), services.rows.value));
  const row = raft.rows.value.get('raft');
  const leader = row?.Servers?.find(s => s.Leader);
  const complete = verdict.value?.Unknown.length === 0 && !stale.value;
  // Rules for single names may cover the whole catalog.
  const shown = useMemo(() => (complete ? { ...rows, needs: [] } : rows), [rows, complete]);
  const recent = newest(changes.list.value).slice(0, latest);
  return (
    <>
      <Facts of={[
        ['Leader', row && (leader && row.LeaderAddr ? <a href={link('raft')}>{plain(leader.Node || leader.ID)}</a> : <State of="critical" word="none" />)],
        ['Servers', <ServersVerdict />],
        ['Members', count(members, 'member', m => stateOf(m) === 'failed', 'failed', 'members')],
        ['Services', count(services, 'service', s => s.Critical > (s.Maintenance ?? 0), 'critical', 'services')],
      ]} />
      <Table label="failing checks" of={shown} columns={columns} sort="Health" none={complete ? 'All checks pass.' : verdict.value ? 'No failing check is visible.' : ''} most={worstFew}
        href={({ check: c, name }) => (c.ServiceID ? link('services', c.ServiceName, 'instances', c.Node, c.ServiceID) : c.ServiceName ? link('services', name) : link('nodes', c.Node))} />
      {recent.length > 0 && <>
        <h2>Recent changes <a href={link('events')}>all events</a></h2>
        <ul class="changes">
          {recent.map(e => (
            <li key={e.id} class="cut">
              <time dateTime={new Date(e.time).toISOString()} title={new Date(e.time).toISOString()}>{timeOf(e.time)}</time>
              {e.to ? <a href={link(...e.to)}>{plain(e.object)}</a> : <span>{plain(e.object)}</span>}
              <Signed of={e.health} text={e.text} />
            </li>
          ))}
        </ul>
      </>}
      <h2>Diagnosis</h2>
      <Command text="ctl doctor" />
    </>
  );
}
