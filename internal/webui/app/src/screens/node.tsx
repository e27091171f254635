// One node: its checks with their output in full, and its services.
import { useTopic } from '../api/live.ts';
import type { Check, NodeInfo, NodeRow, Service } from '../api/types.ts';
import { Checks } from '../cluster/checks.tsx';
import { useDerived } from '../cluster/derived.ts';
import { useDistances } from '../cluster/distance.ts';
import { nodeActs } from '../cluster/maintenance.ts';
import { GossipState, poolMember } from '../cluster/members.tsx';
import { reasonFor } from '../cluster/reason.ts';
import { pairs, plural, took } from '../cluster/text.ts';
import { Buttons, useActs } from '../ui/acts.tsx';
import { Notice } from '../ui/notice.tsx';
import { link } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { badness, Facts, healthOf, plain, State, Tags, worst } from '../ui/words.tsx';

/** A service of the node with its checks. */
interface Instance extends Service {
  checks: Check[];
}

const columns: Column<Instance>[] = [
  { title: 'Service', text: i => i.Service, width: 'minmax(16ch, 1fr)', fit: true },
  { title: 'Health', text: i => worst(i.checks), by: i => -badness(worst(i.checks)), cell: i => <State of={worst(i.checks)} />, width: '13ch' },
  { title: 'ID', text: i => i.ID, width: 'minmax(12ch, 1fr)', fit: true },
  { title: 'Address', text: i => (i.SocketPath || (i.Port ? `${i.Address}:${i.Port}` : i.Address)), width: 'minmax(21ch, 1fr)', fit: true },
  { title: 'Tags', text: i => (i.Tags ?? []).join(' '), cell: i => <Tags of={i.Tags} />, width: 'minmax(10ch, 2fr)' },
  { title: 'Meta', text: i => pairs(i.Meta), width: 'minmax(16ch, 2fr)', wide: true },
];

export default function Node({ args: [name = ''] }: { args: string[] }) {
  const topic = useTopic(`node:${name}`), members = useTopic('members');
  const distances = useDistances(true);
  const rows = topic.rows.value as ReadonlyMap<string, NodeInfo & Service & Check>;
  const info: NodeInfo | undefined = rows.get('node');
  const checks = [...rows].filter(([key]) => key.startsWith('check/')).map(([, c]) => c as Check)
    .sort((a, b) => badness(healthOf(b)) - badness(healthOf(a)) || a.Name.localeCompare(b.Name));
  const services = useDerived<Instance>([topic], () => {
    const all = topic.rows.value as typeof rows, own: Check[] = [], found = new Map<string, Instance>();
    for (const [key, row] of all) if (key.startsWith('check/')) own.push(row);
    for (const [key, row] of all) {
      if (!key.startsWith('service/')) continue;
      found.set(key, { ...row, Address: row.Address || all.get('node')?.Address || '', checks: own.filter(c => !c.ServiceID || c.ServiceID === row.ID) });
    }
    return found;
  }, [{ resource: 'service', name: '', access: 'read' }]);
  const failing = new Set(checks.filter(c => c.ServiceID && (healthOf(c) === 'warning' || healthOf(c) === 'critical')).map(c => c.ServiceID)).size;
  const member = members.rows.value.get(info?.Node ?? name);
  const maintenance = checks.find(c => c.CheckID === '_node_maintenance');
  const acts = info ? nodeActs({
    ...info, Services: services.rows.value.size, Passing: 0, Warning: 0, Critical: 0,
    Maintenance: !!maintenance, MaintenanceReason: maintenance ? reasonFor(maintenance) : '',
  } satisfies NodeRow, member) : [];
  useActs(acts);
  const m = member && poolMember(member, 'LAN');
  return (
    <>
      <header class="title">
        <h1>{plain(name)}</h1>
        {info && <State of={worst(checks.filter(c => !c.ServiceID))} />}
        {failing > 0 && <span class="count">{failing} of {plural(services.rows.value.size, 'service')} failing</span>}
        <Buttons acts={acts} />
      </header>
      <Notice of={topic} none={`There is no node ${name} in the catalog.`} />
      {info && <>
        <Facts of={[
          ['Address', plain(info.Address)], ['Gossip', m ? <GossipState of={m.state} /> : 'not a member'], ['Version', m?.build], ['Role', m?.role],
          ['Round trip', took(distances.value.get(info.Node))], ['Maintenance', maintenance && plain(reasonFor(maintenance))],
          ['ID', info.ID && <code>{info.ID}</code>], ['Meta', plain(pairs(info.Meta))],
        ]} />
        <h2>Checks</h2>
        <Checks all={checks} none="The node has no checks." />
        <h2>Services</h2>
        <Table id="services" label="services" of={services} columns={columns} sort="Health" href={i => link('services', i.Service, 'instances', info.Node, i.ID)}
          problem={i => worst(i.checks) !== 'passing'} none="The node has no services." />
      </>}
    </>
  );
}
