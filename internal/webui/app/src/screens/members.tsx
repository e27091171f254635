// The members of the gossip pools, with their role in Raft.
import { encodePath, put } from '../api/http.ts';
import { useTopic } from '../api/live.ts';
import { agentName } from '../api/store.ts';
import { useDerivedRows } from '../cluster/derived.ts';
import { remoteDCReason } from '../cluster/maintenance.ts';
import { MemberStatusBadge, toPoolMember, type PoolMember } from '../cluster/members.tsx';
import { formatMetadata } from '../cluster/text.ts';
import { OperationButtons, useOperations, type Operation } from '../ui/operations.tsx';
import { confirmDialog } from '../ui/dialog.tsx';
import { route, screenURL, screenURLInDC } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { showToast } from '../ui/toast.tsx';
import { formatPositionalArgs } from '../ui/display.tsx';

/** Member statuses, worst first. */
const statusOrder = ['failed', 'leaving', 'unknown', 'left', 'alive'];

/** Returns the URL of a member's node. Names in the WAN pool end with the datacenter. */
function memberNodeURL(m: PoolMember): string {
  const dc = m.Tags.dc ?? '';
  return m.pool === 'LAN' ? screenURL('nodes', m.Name) : screenURLInDC(dc, 'nodes', m.Name.endsWith(`.${dc}`) ? m.Name.slice(0, -dc.length - 1) : m.Name);
}

const columns: Column<PoolMember>[] = [
  { title: 'Member', text: m => m.Name, width: 'minmax(16ch, 1fr)', fitContent: true },
  { title: 'State', text: m => m.state, sortValue: m => statusOrder.indexOf(m.state), cell: m => <MemberStatusBadge status={m.state} />, width: '11ch' },
  { title: 'Role', text: m => m.role, width: '10ch' },
  { title: 'Address', text: m => `${m.Addr}:${m.Port}`, width: 'minmax(18ch, 1fr)', fitContent: true },
  { title: 'Version', text: m => m.build, width: 'minmax(10ch, 1fr)' },
  { title: 'Pool', text: m => m.pool, width: '6ch' },
  { title: 'Datacenter', text: m => m.Tags.dc ?? '', width: '12ch', wideOnly: true },
  { title: 'Tags', text: m => formatMetadata(m.Tags), width: 'minmax(20ch, 4fr)', wideOnly: true },
];

async function forceLeave(m: PoolMember): Promise<void> {
  const prune = m.state === 'left';
  const ok = await confirmDialog({
    title: prune ? `Remove ${m.Name} from the member list?` : `Force ${m.Name} to leave?`,
    text: prune ? 'This member has already left the cluster and will no longer be listed.'
      : 'The cluster will no longer expect this member to rejoin, and its services and checks will be deregistered.' + (m.role === 'client' ? '' : ' Because it is a server, it will also be removed from the Raft peer set.'),
    command: `ctl force-leave ${prune ? '-prune ' : ''}${formatPositionalArgs(m.Name)}`, confirmLabel: prune ? 'Remove' : 'Force leave',
  });
  if (!ok) return;
  await put(encodePath`agent/force-leave/${m.Name}`, undefined, { query: { prune, wan: m.pool === 'WAN' } });
  showToast(prune ? `${m.Name} removed` : `${m.Name} marked as left`);
}

async function joinAgent(): Promise<void> {
  const address = await confirmDialog({
    title: `Join ${agentName.value} to a cluster`, text: 'The agent will join the cluster’s gossip pool.',
    reasonLabel: 'Address of any cluster member (host or host:port)', command: 'ctl join ADDRESS', confirmLabel: 'Join',
    run: at => put(encodePath`agent/join/${at.trim()}`),
  });
  if (address !== false) showToast(`Joined ${address.trim()}`);
}

const joinOperations = (): Operation[] =>
  [{ action: 'join', label: 'Join…', permissions: [{ resource: 'agent', name: agentName.value, access: 'write' }], disabledReason: remoteDCReason(route.value.dc), run: joinAgent }];

function memberOperations([m, ...more]: PoolMember[]): Operation[] {
  if (!m || more.length > 0) return [];
  return [{
    action: 'delete', label: m.state === 'left' ? 'Remove…' : 'Force leave…', permissions: [{ resource: 'operator', access: 'write' }],
    disabledReason: remoteDCReason(route.value.dc) || (m.state === 'alive' || m.state === 'leaving' ? `${m.Name} is ${m.state} and would rejoin; run ctl leave on that agent` : ''),
    run: () => forceLeave(m),
  }];
}

export default function Members() {
  const lan = useTopic('members'), wan = useTopic('members:wan'), raft = useTopic('raft');
  const rows = useDerivedRows<PoolMember>([lan, wan], () => {
    const roles = new Map((raft.rows.value.get('raft')?.Servers ?? []).map(s => [s.Node, s.Leader ? 'leader' : s.Voter ? 'voter' : 'non-voter']));
    return new Map([
      ...[...lan.rows.value].map(([key, m]) => [`LAN/${key}`, toPoolMember(m, 'LAN', roles)] as const),
      ...[...wan.rows.value].map(([key, m]) => [`WAN/${key}`, toPoolMember(m, 'WAN', roles)] as const),
    ]);
  });
  const tools = joinOperations();
  useOperations(tools);
  return (
    <Table label="members" source={rows} columns={columns} sort="State" isProblem={m => m.state !== 'alive'} operations={memberOperations}
      href={memberNodeURL} emptyText="No members found. At least the local agent should be listed." toolbar={<OperationButtons operations={tools} />} />
  );
}
