// The datacenter list, with RTT, leader and failures. A row opens its datacenter.
import { useQuery } from '../api/live.ts';
import { datacenterProblem, type Datacenter } from '../cluster/datacenters.ts';
import { formatLatency, pluralize } from '../cluster/text.ts';
import { localDC, route, screenURLInDC } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { escapeInvisible, HealthBadge, healthSeverity } from '../ui/display.tsx';

const formatReplicationCount = (d: Datacenter): string => (d.Copies.length === 0 ? '' : pluralize(d.Copies.length, 'replica'));

const datacenterStatus = (d: Datacenter): string => ({ passing: 'healthy', warning: 'degraded', critical: 'failing', maintenance: '' })[datacenterProblem(d).health];

const columns: Column<Datacenter>[] = [
  { title: 'Datacenter', text: d => d.Name, cell: d => <>{escapeInvisible(d.Name)}{d.Name === route.value.dc && <small> current</small>}</>, width: 'minmax(16ch, 1fr)', fitContent: true },
  { title: 'State', text: datacenterStatus, sortValue: d => -healthSeverity(datacenterProblem(d).health), cell: d => <HealthBadge health={datacenterProblem(d).health} label={datacenterStatus(d)} />, width: '11ch' },
  { title: 'Leader', text: d => d.Leader || 'none', width: 'minmax(10ch, 1fr)' },
  { title: 'Servers', text: d => `${d.Servers.filter(s => !s.Error).length} of ${d.Servers.length}`, sortValue: d => -d.Servers.length, width: '8ch', alignRight: true },
  {
    title: 'Critical', text: d => (d.Failing === null ? '?' : String(d.Failing)), sortValue: d => -(d.Failing ?? 0), width: '8ch', alignRight: true,
    cell: d => (d.Failing ? <HealthBadge health="critical" count={d.Failing} /> : d.Failing === null ? '?' : '0'),
  },
  { title: 'RTT', text: d => (d.RoundTrip === null ? '' : formatLatency(d.RoundTrip * 1000)), sortValue: d => d.RoundTrip ?? Infinity, width: '8ch', alignRight: true, noHighlight: true },
  { title: 'Replication', text: formatReplicationCount, width: '12ch', wideOnly: true },
  { title: 'Reason', text: d => datacenterProblem(d).text, width: 'minmax(14ch, 4fr)' },
];

export default function Datacenters() {
  const all = useQuery<Datacenter>('ctl/datacenters', d => d.Name, undefined, ''); // another datacenter may not respond
  return (
    <Table label="datacenters" source={all} columns={columns} sort="State" isProblem={d => datacenterProblem(d).health !== 'passing'}
      href={d => screenURLInDC(d.Name, 'services')} emptyText={`${localDC} is the only datacenter.`} />
  );
}
