// All services, with the health of their instances.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import type { Check, Health, ServiceRow } from '../api/types.ts';
import { useDerived } from '../cluster/derived.ts';
import { foldProxies, proxyFails, type MeshService } from '../cluster/proxies.ts';
import { reasonFor } from '../cluster/reason.ts';
import { link } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { badness, healthOf, plain, State, Tags } from '../ui/words.tsx';

/** The instances of a service by state. Those in maintenance also count as critical in the row. */
const counts = (s: ServiceRow): [Health, number][] => [
  ['critical', s.Critical - (s.Maintenance ?? 0)], ['warning', s.Warning], ['maintenance', s.Maintenance ?? 0], ['passing', s.Passing],
];

/** The worst state of the instances and their proxies; maintenance only if all instances are in it. */
const health = (s: MeshService): Health =>
  proxyFails(s) ? health(s.proxy!) : s.Critical > (s.Maintenance ?? 0) ? 'critical' : s.Warning > 0 ? 'warning' : s.Maintenance && s.Maintenance === s.Instances ? 'maintenance' : 'passing';

/** Orders services: first those without a healthy instance, then by state. */
function weight(s: MeshService): number {
  if (proxyFails(s)) return weight(s.proxy!);
  const critical = s.Critical - (s.Maintenance ?? 0);
  if (critical > 0) return s.Passing + s.Warning === 0 ? 0 : 1;
  return s.Warning > 0 ? 2 : health(s) === 'maintenance' ? 3 : 4;
}

/** How many instances are healthy, as a number and as a bar. */
function Healthy({ of: s }: { of: ServiceRow }) {
  return (
    <span class="share">
      <span class="bar" aria-hidden="true">{counts(s).reverse().map(([health, n]) => n > 0 && <i key={health} class={health} style={{ flexGrow: n }} />)}</span>
      {s.Passing + s.Warning || 'none'} of {s.Instances}
    </span>
  );
}

export default function Services() {
  const failing = useTopic('checks:failing'), services = useTopic('services');
  const rows = useDerived([services], () => foldProxies(services.rows.value));
  const columns = useMemo(() => {
    const worst = computed(() => {
      const by = new Map<string, Check>();
      for (const c of failing.rows.value.values()) {
        if (!c.ServiceName) continue;
        const known = by.get(c.ServiceName);
        if (!known || badness(healthOf(c)) % 3 > badness(healthOf(known)) % 3) by.set(c.ServiceName, c); // maintenance explains least
      }
      return by;
    });
    const reason = (s: MeshService): string => {
      if (proxyFails(s)) return `proxy: ${reason(s.proxy!)}`;
      if (s.Critical + s.Warning === 0) return '';
      const c = worst.value.get(s.Name);
      if (c) return healthOf(c) === 'maintenance' ? `in maintenance: ${reasonFor(c)}` : reasonFor(c) || c.Status;
      return s.FailingNode ? `node ${s.FailingNode} fails` : s.Maintenance ? `${s.Maintenance} in maintenance` : '';
    };
    const Reason = ({ of }: { of: ServiceRow }) => <span title={reason(of)}>{plain(reason(of))}</span>;
    const all: Column<MeshService>[] = [
      { title: 'Service', text: s => s.Name, width: 'minmax(16ch, 1fr)', fit: true },
      {
        title: 'Health', width: '13ch', by: weight, text: health,
        cell: s => <State of={health(s)} />,
      },
      { title: 'Healthy', text: s => `${s.Passing + s.Warning || 'none'} of ${s.Instances}`, by: s => s.Passing + s.Warning, cell: s => <Healthy of={s} />, width: '18ch' },
      { title: 'Reason', text: reason, cell: s => <Reason of={s} />, width: 'minmax(24ch, 4fr)' },
      { title: 'Tags', text: s => (s.Tags ?? []).join(' '), cell: s => <Tags of={s.Tags} />, width: 'minmax(8ch, 2fr)' },
      { title: 'Proxies', text: ({ proxy: p }) => (p ? `${p.Passing + p.Warning || 'none'} of ${p.Instances}` : ''), width: '11ch', wide: true },
      { title: 'Kind', text: s => s.Kind || 'typical', width: '20ch', wide: true },
    ];
    return all;
  }, [failing]);
  return (
    <Table label="services" of={rows} columns={columns} sort="Health" problem={s => proxyFails(s) || s.Warning + s.Critical > (s.Maintenance ?? 0)}
      href={s => link('services', s.Name)} none="No services are registered. Register one: ctl services register -name=web -port=8080" />
  );
}
