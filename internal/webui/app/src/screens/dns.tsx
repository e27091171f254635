// The DNS screen, which queries the agent's DNS server and explains empty responses.
import { useEffect, useState } from 'preact/hooks';
import { encodePath, get } from '../api/http.ts';
import type { Instance } from '../api/types.ts';
import { aclsEnabled, checkPermissions, policyRuleFor, type Permission } from '../api/permissions.ts';
import {
  digCommand,
  explainEmptyResponse,
  parseDNSName,
  partitionRecords,
  type CatalogInfo,
  type DNSResponse,
  type Explanation,
  type ParsedName,
} from '../cluster/dns.ts';
import { formatLatency, pluralize } from '../cluster/text.ts';
import { queryParam, setQueryParams } from '../ui/router.ts';
import { escapeInvisible, PropertyList } from '../ui/display.tsx';
import { CopyableCommand } from '../ui/commandline.tsx';

const recordTypes = ['A', 'AAAA', 'SRV', 'TXT', 'ANY', 'CNAME', 'NS', 'PTR', 'SOA'];

interface Result {
  response: DNSResponse;
  explanation?: Explanation;
}

async function queryDNS(name: string, type: string, signal: AbortSignal): Promise<Result> {
  const response = await get<DNSResponse>('ctl/dns', { query: { name, type }, signal });
  if (response.Answers.length > 0) return { response };
  const s = parseDNSName(name, response.Domains);
  return { response, explanation: explainEmptyResponse(response, s, await fetchCatalogInfo(s, signal)) };
}

/** Fetches the catalog data that explains an empty response, as far as the token can read it. */
async function fetchCatalogInfo(s: ParsedName, signal: AbortSignal): Promise<CatalogInfo> {
  if (s.kind !== 'service' && s.kind !== 'node') return {};
  const tryGet = <T,>(path: string, dc: string) => get<T>(path, { dc, signal }).catch(() => undefined);
  const datacenters = s.dc ? await tryGet<string[]>('catalog/datacenters', '') : undefined;
  if (datacenters && !datacenters.includes(s.dc)) return { datacenters };
  const instances = s.kind === 'service' ? await tryGet<Instance[]>(encodePath`health/service/${s.name}`, s.dc) : undefined;
  const node = s.kind === 'node' ? !!(await tryGet<{ Node: unknown } | null>(encodePath`catalog/node/${s.name}`, s.dc))?.Node : undefined;
  if (!aclsEnabled.value || node || instances?.length) return { datacenters, instances, node };
  const permissions: Permission[] = [{ resource: 'node', name: s.kind === 'node' ? s.name : '', access: 'read' }];
  if (s.kind === 'service') permissions.unshift({ resource: 'service', name: s.name, access: 'read' });
  const missingRule = (await checkPermissions(permissions, { dc: s.dc }).catch(() => [])).filter(v => !v.allow).map(v => policyRuleFor(v)).join(' ');
  return { datacenters, instances, node, missingRule };
}

/** Shows the relevant records, and the others on request. */
function RecordTable({ response }: { response: DNSResponse }) {
  const [all, setAll] = useState(false), { first, others } = partitionRecords(response);
  const rows = all ? [...first, ...others] : first;
  return (
    <>
      {rows.length > 0 && <div class="scroll" tabIndex={0} role="group" aria-label="Records">
        <table class="plain records">
          <thead><tr><th>Name</th><th>Type</th><th class="right">TTL</th><th>Data</th></tr></thead>
          <tbody>{rows.map((r, i) => <tr key={i}><td>{escapeInvisible(r.Name)}</td><td>{r.Type}</td><td class="right">{r.TTL} s</td><td>{escapeInvisible(r.Data)}</td></tr>)}</tbody>
        </table>
      </div>}
      {!all && others.length > 0 && <button type="button" class="more" onClick={() => setAll(true)}>Show {pluralize(others.length, rows.length > 0 ? 'more record' : 'record')}: {[...new Set(others.map(r => r.Type))].join(', ')}</button>}
    </>
  );
}

export default function DNS() {
  const name = queryParam('name').value, type = queryParam('type').value;
  const [text, setText] = useState(name), [result, setResult] = useState<Result>(), [failure, setFailure] = useState(''), [queryCount, setQueryCount] = useState(0);
  useEffect(() => {
    setText(name);
    setFailure('');
    if (!name) return setResult(undefined);
    const stop = new AbortController();
    queryDNS(name, type, stop.signal).then(setResult, e => stop.signal.aborted || (setResult(undefined), setFailure(e.message)));
    return () => stop.abort();
  }, [name, type, queryCount]);
  const a = result?.response;
  // Without a type the agent tries several; show the type only if it had records.
  const queriedType = type || (a && a.Answers.length > 0 ? a.Type : '');
  return (
    <>
      <form class="tools" onSubmit={e => {
        e.preventDefault();
        setQueryCount(queryCount + 1);
        setQueryParams({ name: text.trim() });
      }}>
        <input class="name" value={text} onInput={e => setText(e.currentTarget.value)} placeholder="web.service.consul" aria-label="Name" spellcheck={false} autocapitalize="off" />
        <select aria-label="Type" value={type} onChange={e => setQueryParams({ type: e.currentTarget.value })}>
          <option value="">any type</option>
          {recordTypes.map(t => <option key={t}>{t}</option>)}
        </select>
        <button type="submit" class="main">Query</button>
      </form>
      {!name && <p class="notice">Query this agent’s DNS server. Enter a name such as web.service.consul for a service’s healthy instances, or n1.node.consul for a node’s address.</p>}
      {failure && <p class="notice lost" role="status">{escapeInvisible(failure)}</p>}
      {a && <>
        <PropertyList items={[['Status', a.Code], ['Type', queriedType], ['Query time', formatLatency(a.Seconds * 1000)], ['Size', `${a.Size} B`]]} />
        {result.explanation && <p role="status">{escapeInvisible(result.explanation.text)}</p>}
        {result.explanation?.suspectToken && aclsEnabled.value && <>
          <p>With ACLs enabled, DNS results include only what the agent’s DNS token can read. To create and set a DNS token, run:</p>
          <CopyableCommand text="ctl acl token create -templated-policy builtin/dns" />
          <CopyableCommand text="ctl acl set-agent-token dns SECRET_ID" />
        </>}
        <RecordTable response={a} key={`${a.Name} ${a.Type}`} />
        <CopyableCommand text={digCommand(a, queriedType)} />
      </>}
    </>
  );
}
