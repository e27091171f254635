// The nodes of the catalog, with the health of their checks.
import { computed, type ReadonlySignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import type { Check, Health, NodeRow } from '../api/types.ts';
import { useDerived } from '../cluster/derived.ts';
import { useDistances } from '../cluster/distance.ts';
import { nodeActs } from '../cluster/maintenance.ts';
import { reasonFor, short } from '../cluster/reason.ts';
import { pairs, plural, took } from '../cluster/text.ts';
import { link, param } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { badness, healthOf, plain, State, worst } from '../ui/words.tsx';

/** Text that changes without the row. */
const Changing = ({ text }: { text: ReadonlySignal<string> }) => <span title={text.value}>{plain(text.value)}</span>;

/** A node with the failing checks of its own, and with those of its services. */
interface Row extends NodeRow {
  own: Check[];
  ofServices: Check[];
}

/** Adds the failing checks to the nodes. */
function withFailures(nodes: ReadonlyMap<string, NodeRow>, failing: Iterable<Check>): Map<string, Row> {
  const rows = new Map<string, Row>([...nodes].map(([key, n]) => [key, { ...n, own: [], ofServices: [] }]));
  for (const c of [...failing].sort((a, b) => badness(healthOf(b)) - badness(healthOf(a)))) {
    if (healthOf(c) !== 'maintenance') rows.get(c.Node.toLowerCase())?.[c.ServiceID ? 'ofServices' : 'own'].push(c);
  }
  return rows;
}

/** The state of a node's own checks: a failing service does not make its node unhealthy. They do not count in maintenance. */
const health = (n: Row): Health => (n.Maintenance ? 'maintenance' : worst(n.own));

/** Orders nodes: the worst first, those in maintenance before healthy ones. */
const weight = (n: Row) => -(n.Maintenance ? 1 : { critical: 3e6, warning: 2e6, maintenance: 0, passing: 0 }[health(n)] + 2 * n.ofServices.length);

function reason(n: Row): string {
  if (n.Maintenance) return short(n.MaintenanceReason) || 'no reason given';
  const c = n.own[0] ?? n.ofServices[0], failing = new Set(n.ofServices.map(c => c.ServiceID)).size;
  const count = n.own.length === 0 ? `${failing} of ${plural(n.Services, 'service')} failing; ` : '';
  return c ? `${count}${c.ServiceName || c.Name}: ${reasonFor(c) || c.Status}` : '';
}

export default function Nodes() {
  const nodes = useTopic('nodes'), failing = useTopic('checks:failing'), members = useTopic('members');
  const rows = useDerived([nodes, failing], () => withFailures(nodes.rows.value, failing.rows.value.values()));
  const distances = useDistances(param('wide').value === '1');
  const columns = useMemo(() => {
    const all: Column<Row>[] = [
      { title: 'Node', text: n => n.Node, width: 'minmax(16ch, 1fr)', fit: true, phone: 1 },
      {
        title: 'Health', width: '13ch', by: weight, phone: 2, text: health, cell: n => <State of={health(n)} />,
      },
      { title: 'Checks', text: n => `${n.Passing}/${n.Passing + n.Warning + n.Critical}`, by: n => -n.Warning - n.Critical, width: '8ch', right: true },
      { title: 'Services', text: n => String(n.Services), by: n => -n.Services, width: '9ch', right: true },
      { title: 'Address', text: n => n.Address, width: 'minmax(15ch, 1fr)', phone: 3 },
      { title: 'Reason', text: reason, width: 'minmax(18ch, 4fr)', phone: 4 },
      {
        title: 'RTT', text: n => took(distances.value.get(n.Node)), by: n => distances.value.get(n.Node) ?? Infinity,
        cell: n => <Changing text={computed(() => took(distances.value.get(n.Node)))} />, width: '9ch', right: true, wide: true,
      },
      { title: 'Meta', text: n => pairs(n.Meta), width: 'minmax(16ch, 2fr)', wide: true },
    ];
    return all;
  }, [distances]);
  return (
    <Table label="nodes" of={rows} columns={columns} sort="Health" problem={n => !n.Maintenance && n.Warning + n.Critical > 0}
      href={n => link('nodes', n.Node)} none="No nodes: agents appear when they join."
      acts={([n, ...more]) => (n && more.length === 0 ? nodeActs(n, members.rows.value.get(n.Node)) : [])} />
  );
}
