// Maintenance mode for nodes and instances, and node removal.
import { encodePath, get, put } from '../api/http.ts';
import type { Check, Member, NodeRow, Service, ServiceRow } from '../api/types.ts';
import type { Operation } from '../ui/operations.tsx';
import { confirmDialog } from '../ui/dialog.tsx';
import { localDC } from '../ui/router.ts';
import { showToast } from '../ui/toast.tsx';
import { formatPositionalArgs, shellQuote, worstHealth } from '../ui/display.tsx';
import { memberStatus } from './members.tsx';
import { pluralize } from './text.ts';

/** Enables or disables maintenance mode for a node or, given its ID, an instance. The node's agent applies it. */
const setMaintenance = (node: string, enable: boolean, reason: string, service = '') =>
  put(encodePath`ctl/node/${node}/maintenance`, undefined, { query: { enable: String(enable), reason, service } });

/** Returns the services that would have no healthy instance after these are removed. */
export function servicesLosingLastInstance(removed: { Service: string; healthy: boolean }[], services: Iterable<ServiceRow>): string[] {
  const healthy = new Map<string, number>();
  for (const i of removed) if (i.healthy) healthy.set(i.Service, (healthy.get(i.Service) ?? 0) + 1);
  return [...services].filter(s => healthy.has(s.Name) && s.Passing + s.Warning <= healthy.get(s.Name)!).map(s => s.Name).sort();
}

/** Fetches a node's instances with their health. */
async function fetchNodeInstances(node: string): Promise<{ Service: string; healthy: boolean }[]> {
  const [{ Node, Services }, checks] = await Promise.all([
    get<{ Node: { Node: string } | null; Services: Service[] | null }>(encodePath`catalog/node-services/${node}`),
    get<Check[]>(encodePath`health/node/${node}`),
  ]);
  // The catalog also finds nodes by ID prefix, which a name such as "db" can be.
  if (Node?.Node.toLowerCase() !== node.toLowerCase()) return [];
  return (Services ?? []).map(s => {
    const health = worstHealth(checks.filter(c => !c.ServiceID || c.ServiceID === s.ID));
    return { Service: s.Service, healthy: health === 'passing' || health === 'warning' };
  });
}

/**
 * Prompts for a reason and enables a node's maintenance mode, or disables it. running is true if its agent is running.
 */
async function toggleNodeMaintenance(n: NodeRow, running: boolean): Promise<void> {
  const subject = `maintenance of ${n.Node}`;
  if (n.Maintenance && !running) {
    // A restarted agent drops what was removed from the catalog.
    await put('catalog/deregister', { Datacenter: n.Datacenter, Node: n.Node, CheckID: '_node_maintenance' });
    return showToast(`${n.Node} is out of maintenance. Its agent is not running, so the maintenance check was removed from the catalog`, { subject });
  }
  if (n.Maintenance) {
    const reason = n.MaintenanceReason;
    await setMaintenance(n.Node, false, '');
    return showToast(`${n.Node} is out of maintenance`, { subject, undo: () => setMaintenance(n.Node, true, reason) });
  }
  const [instances, services] = await Promise.all([fetchNodeInstances(n.Node), get<ServiceRow[]>('ctl/services')]);
  const lost = servicesLosingLastInstance(instances, services);
  const healthy = instances.filter(i => i.healthy).length; // DNS already omits the others
  const effect = instances.length === 0 ? 'No services are registered on this node.'
    : healthy === 0 ? 'All instances on this node are unhealthy and already excluded from DNS.'
    : lost.length === 0 ? `${pluralize(healthy, 'healthy instance')} will be excluded from DNS until maintenance ends. No service will lose its last healthy instance.`
    : `${pluralize(healthy, 'healthy instance')} will be excluded from DNS until maintenance ends. These services will have no healthy instances:`;
  const reason = await confirmDialog({
    title: `Start maintenance for node ${n.Node}?`, text: effect, list: lost.length > 0 ? lost : undefined,
    reasonLabel: 'Reason (optional, visible to other operators)', command: `ctl drain ${formatPositionalArgs(n.Node)}`, confirmLabel: 'Start maintenance',
    run: why => setMaintenance(n.Node, true, why),
  });
  if (reason === false) return;
  showToast(`${n.Node} is in maintenance`, { subject, undo: () => setMaintenance(n.Node, false, '') });
}

/** Removes a node: by force-leave if it was a member, otherwise from the catalog. */
async function removeNode(n: NodeRow, member: Member | undefined): Promise<void> {
  const list = [`node ${n.Node} (${n.Address})`, `${pluralize(n.Services, 'service instance')} on this node`];
  if (member && memberStatus(member) === 'failed') {
    const text = 'The agent on this node has failed. The node will be marked as left, and the cluster will no longer expect it to rejoin.' + (member.Tags.role === 'consul' ? ' Because it is a server, it will also be removed from the Raft peer set.' : '');
    if (!await confirmDialog({ title: `Force ${n.Node} to leave?`, text, list, command: `ctl force-leave ${formatPositionalArgs(n.Node)}`, confirmLabel: 'Force leave' })) return;
    await put(encodePath`agent/force-leave/${n.Node}`);
    return showToast(`${n.Node} marked as left`);
  }
  if (!await confirmDialog({
    title: `Deregister ${n.Node}?`, text: 'No agent is running on this node, so it will not be registered again automatically.', list, confirmLabel: 'Deregister',
    command: `curl -X PUT -d ${shellQuote(JSON.stringify({ Node: n.Node }))} "\${CONSUL_HTTP_ADDR:-127.0.0.1:8500}/v1/catalog/deregister"`,
  })) return;
  await put('catalog/deregister', { Datacenter: n.Datacenter, Node: n.Node });
  showToast(`${n.Node} deregistered`);
}

/** Returns why a remote datacenter's agents cannot be reached from this page; '' for the local one. */
export const remoteDCReason = (dc: string): string => (dc && dc !== localDC ? `open the web UI on an agent in ${dc}` : '');

/** Returns a node's operations. member is its gossip member, if it has an agent. */
export function nodeOperations(n: NodeRow, member: Member | undefined): Operation[] {
  const state = member && memberStatus(member), running = state === 'alive' || state === 'leaving';
  const remoteReason = remoteDCReason(n.Datacenter);
  return [
    {
      action: 'maintenance', label: n.Maintenance ? 'End maintenance' : 'Maintenance…', permissions: [{ resource: 'node', name: n.Node, access: 'write' }],
      disabledReason: remoteReason || (running || n.Maintenance ? '' : `no agent is running on ${n.Node}`),
      run: () => toggleNodeMaintenance(n, running),
    },
    {
      action: 'delete', label: state === 'failed' ? 'Force leave…' : 'Deregister…',
      permissions: [state === 'failed' ? { resource: 'operator', access: 'write' } : { resource: 'node', name: n.Node, access: 'write' }],
      disabledReason: remoteReason || (running ? `the agent on ${n.Node} is ${state} and would register the node again; run ctl leave on that agent` : ''),
      run: () => removeNode(n, member),
    },
  ];
}
