// Who calls a service, whom it calls, where the calls go, and why some fail.
import { useQuery } from '../../api/live.ts';
import type { Live } from '../../api/rows.ts';
import { useDerived } from '../../cluster/derived.ts';
import { allServices } from '../../mesh/calls.ts';
import { callsBetween, problemOf, type Call, type Chain, type Proxy, type Target, type Topology } from '../../mesh/topology.ts';
import { Notice } from '../../ui/notice.tsx';
import { link, withQuery } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { plain, Signed, State } from '../../ui/words.tsx';
import { Command } from '../../ui/commandline.tsx';
import { ServiceTabs } from '../servicetabs.tsx';
import { serviceName } from './intentions.tsx';

/** A call with its services as text, and its place in the agent's order. */
type Shown = Call & { from: string; to: string; n: number };

const idOf = (c: Call) => JSON.stringify([c.From, c.To, c.Peer, c.Upstream, c.Datacenter]);

/** The decision of the intentions: sign, word and colour. */
function Decision({ of }: { of: Call }) {
  if (of.Result === 'allow') return <State of="passing" word="allowed" />;
  if (of.Result === 'deny') return <State of="critical" word="denied" />;
  return of.Result ? <State of="warning" word="some requests" /> : <span class="quiet">? unknown</span>;
}

/** The condition that calls with an upstream do not meet, or what decides about them. */
const reasonOf = (c: Call): string => ((c.Proxies && problemOf(c)) || c.Steps.find(s => s.Check === 'intention'))?.Text ?? '';

/** Whether a registration asks for the calls, and where the caller connects. */
const upstreamOf = (c: Call): string =>
  !c.Proxies ? 'none' : c.Upstream !== c.To ? `as ${c.Upstream}` : c.Address || (c.Proxies === 1 ? '1 proxy' : `${c.Proxies} proxies`);

const columns: Column<Shown>[] = [
  { title: 'From', text: c => c.from, by: c => c.n, width: 'minmax(12ch, 1fr)' },
  { title: 'To', text: c => c.to, width: 'minmax(12ch, 1fr)' },
  { title: 'Upstream', text: upstreamOf, width: 'minmax(15ch, 1fr)' },
  {
    title: 'Calls',
    text: c => ({ allow: 'allowed', deny: 'denied', permissions: 'some requests', '': 'unknown' })[c.Result ?? ''],
    cell: c => <Decision of={c} />,
    width: '16ch',
  },
  { title: 'Reason', text: reasonOf, width: 'minmax(20ch, 3fr)' },
];

const proxyColumns: Column<Proxy>[] = [
  { title: 'Node', text: p => p.Node, width: 'minmax(12ch, 1fr)' },
  { title: 'Health', text: p => p.Status, cell: p => <State of={p.Status} />, width: '13ch' },
  { title: 'Proxy', text: p => p.ID, width: 'minmax(16ch, 2fr)' },
  { title: 'Address', text: p => `${p.Address}:${p.Port}`, width: 'minmax(18ch, 1fr)' },
  { title: 'Kind', text: p => (p.Native ? 'no proxy needed' : p.Transparent ? 'transparent' : 'with upstreams'), width: '16ch' },
  { title: 'Reason', text: p => p.Reason ?? '', width: 'minmax(12ch, 2fr)' },
];

/** Follows the topology of a service. */
function useTopology(service: string, to = ''): [Live<Topology>, Topology | undefined] {
  const names = new URLSearchParams({ service, ...(to && { to }) });
  const all = useQuery<Topology>(`ctl/topology?${names}`, t => t.Service, data => (data ? [data] : []));
  return [all, [...all.rows.value.values()][0]];
}

/** Rows with the services as text. */
function shown(t: Topology): Map<string, Shown> {
  const all = new Map<string, Shown>();
  const named = new Set<boolean>(); // whether there are calls to named services, and from them
  t.Calls.forEach((c, n) => {
    const incoming = c.To === t.Service;
    const name = (s: string, other: boolean) =>
      s === allServices && named.has(incoming) ? 'all others' : serviceName(s, other ? c.Peer : undefined);
    all.set(idOf(c), { ...c, n, from: name(c.From, incoming), to: name(c.To, !incoming) });
    named.add(incoming);
  });
  return all;
}

/** A set of instances, with how many are healthy. */
function Instances({ of: t }: { of: Target }) {
  const elsewhere = t.Peer ? `in the cluster ${plain(t.Peer)}` : t.Datacenter && `in datacenter ${plain(t.Datacenter)}`;
  return (
    <span>
      {elsewhere ? plain(t.Service) : <a href={link('services', t.Service)}>{plain(t.Service)}</a>}
      {t.Subset && ` (subset ${plain(t.Subset)})`}{' '}
      {elsewhere || <State of={t.Healthy > 0 ? 'passing' : 'critical'} word={plain(t.Problem ?? `${t.Healthy} of ${t.Instances} healthy`)} />}
    </span>
  );
}

/** Where the calls to a service go: requests, their shares, and the targets with those that replace them. */
function Destinations({ of: c }: { of: Chain }) {
  if (c.Problem) return <p class="problem">{plain(c.Problem)}</p>;
  return (
    <ul class="chain">
      {c.Rules.map(r => {
        const shares = r.Shares.map(s => (
          <li>
            {s.Percent !== 100 && <b>{s.Percent} % </b>}
            <Instances of={s.Targets[0]!} />
            {s.Targets.length > 1 && (
              <ul>
                {s.Targets.slice(1).map((t, n) => (
                  <li>
                    <span class="quiet">{n === 0 ? 'if unhealthy' : 'then'}</span> <Instances of={t} />
                  </li>
                ))}
              </ul>
            )}
          </li>
        ));
        return c.Rules.length === 1 ? (
          shares
        ) : (
          <li>
            <code>{plain(r.Requests)}</code>
            <ul>{shares}</ul>
          </li>
        );
      })}
    </ul>
  );
}

/** The calls of one service in both directions, where calls to it go, and its proxies. */
export default function Calls({ args: [name = ''] }: { args: string[] }) {
  const [all, t] = useTopology(name);
  const calls = useDerived<Shown>([all], () => shown([...all.rows.value.values()][0] ?? { Service: name, Proxies: [], Calls: [], Chains: {} }));
  const proxies = useDerived<Proxy>([all], () => new Map([...all.rows.value.values()].flatMap(x => x.Proxies.map(p => [`${p.Node}/${p.ID}`, p]))));
  const chain = t?.Chains[name];
  return (
    <>
      <header class="title">
        <h1>{plain(name)}</h1>
      </header>
      <ServiceTabs name={name} />
      <Table
        label="calls"
        of={calls}
        columns={columns}
        problem={c => !!c.Proxies && !!problemOf(c)}
        href={c =>
          c.From === allServices || c.To === allServices || c.Peer
            ? withQuery(link('intentions'), { from: c.From === allServices ? '' : c.From, to: c.To === allServices ? '' : c.To })
            : link('services', c.From, 'calls', c.Upstream || c.To)
        }
        none=""
      />
      {chain && (
        <>
          <h2>Where calls to {plain(name)} go</h2>
          <Destinations of={chain} />
        </>
      )}
      {t && (
        <>
          <h2>Proxies</h2>
          <Table
            id="proxies"
            label="proxies"
            of={proxies}
            columns={proxyColumns}
            sort="Node"
            href={p => link('services', p.Service, 'instances', p.Node, p.ID)}
            none={`${plain(name)} has no proxy that you may see, so it takes no part in the mesh.`}
          />
        </>
      )}
    </>
  );
}

/** Whether one service can call another, with all conditions and what to do about those that are not met. */
export function CallsBetween({ args: [from = '', to = ''] }: { args: string[] }) {
  const [all, t] = useTopology(from, to);
  const calls = t ? callsBetween(t.Calls, from, to) : [];
  const failed = calls.map(problemOf).find(s => s);
  const some = failed && calls.some(c => !problemOf(c));
  const chain = t?.Chains[to];
  return (
    <>
      <header class="title">
        <h1>
          {plain(from)} → {plain(to)}
        </h1>
      </header>
      <ServiceTabs name={from} />
      <Notice of={all} />
      {calls.length > 0 && (
        <p role="status">
          <State of={some ? 'warning' : failed ? 'critical' : 'passing'} word={some ? 'A part of the calls works' : failed ? 'The calls fail' : 'The calls work'} />
          {failed && `: ${plain(failed.Text)}`}
        </p>
      )}
      {t && calls.length === 0 && <p class="notice">The agent knows no calls between these services.</p>}
      {calls.map(c => (
        <section key={idOf(c)}>
          {calls.length > 1 && <h2>To {plain(c.To)}</h2>}
          <ol class="steps">
            {c.Steps.map(s => (
              <li key={s.Check}>
                <Signed of={s.OK ? 'passing' : 'critical'} text={s.Text} />
                {s.Command && <Command text={s.Command} />}
              </li>
            ))}
          </ol>
        </section>
      ))}
      {calls.length > 0 && (
        <p>
          <a class="button" href={withQuery(link('intentions'), { from, to: calls[0]!.To })}>
            Change intentions
          </a>
        </p>
      )}
      {chain && (
        <>
          <h2>Where calls to {plain(to)} go</h2>
          <Destinations of={chain} />
        </>
      )}
    </>
  );
}
