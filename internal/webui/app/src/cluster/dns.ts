// DNS queries, and explanations of empty responses.
import type { Instance } from '../api/types.ts';
import { shellQuote } from '../ui/display.tsx';
import { pluralize } from './text.ts';

/** The response of ctl/dns. */
export interface DNSResponse {
  /** Where the DNS server listens, such as 127.0.0.1:8600. */
  Server?: string;
  Name: string;
  Type: string;
  Domains: string[];
  Code: string;
  Seconds: number;
  Size: number;
  Answers: DNSRecord[];
  Authority: DNSRecord[];
  Additional: DNSRecord[];
}

export interface DNSRecord {
  Name: string;
  Type: string;
  TTL: number;
  Data: string;
}

const initialRecordLimit = 20;

const addressTypes = new Set(['A', 'AAAA', 'CNAME']);

/** Separates the records that answer the question, with their addresses, from the rest, such as node metadata. */
export function partitionRecords(a: DNSResponse): { first: DNSRecord[]; others: DNSRecord[] } {
  const relevant = a.Type === 'TXT' || a.Answers.every(r => r.Type === 'TXT') ? a.Answers : a.Answers.filter(r => r.Type !== 'TXT');
  const first = [...relevant, ...a.Additional.filter(r => addressTypes.has(r.Type))].slice(0, initialRecordLimit);
  const shown = new Set(first);
  return { first, others: [...a.Answers, ...a.Additional, ...a.Authority].filter(r => !shown.has(r)) };
}

/** The parts of a name in one of the agent's domains, such as v1.web.service.dc2.consul. */
export interface ParsedName {
  kind: 'service' | 'node' | 'query' | 'other' | 'foreign';
  name: string;
  tag: string;
  /** '' is the local datacenter. */
  dc: string;
}

const kindLabels = new Set(['service', 'connect', 'ingress', 'virtual', 'node', 'query', 'addr']);

/** Parses a name: `tag.NAME.service.dc.consul`, `_NAME._tag.service.consul`, `NAME.node.consul`. */
export function parseDNSName(name: string, domains: string[]): ParsedName {
  const lower = name.toLowerCase().replace(/\.$/, '');
  const domain = domains.find(d => lower === d || lower.endsWith('.' + d));
  if (domain === undefined) return { kind: 'foreign', name, tag: '', dc: '' };
  const labels = lower.slice(0, -domain.length - 1).split('.');
  let at = labels.length - 1;
  while (at > 0 && !kindLabels.has(labels[at]!)) at--;
  if (at <= 0) return { kind: 'other', name: lower, tag: '', dc: '' };
  const kind = labels[at]!, dc = labels.slice(at + 1).join('.').replace(/\.dc$/, '');
  if (kind === 'node') return { kind, name: labels.slice(0, at).join('.'), tag: '', dc };
  if (kind === 'query') return { kind, name: labels.slice(0, at).join('.'), tag: '', dc };
  if (kind !== 'service') return { kind: 'other', name: labels[at - 1]!, tag: '', dc };
  const [first = '', second = ''] = labels;
  if (at === 2 && first.startsWith('_') && second.startsWith('_')) {
    return { kind, name: first.slice(1), tag: second === '_tcp' || second === '_udp' ? '' : second.slice(1), dc };
  }
  return { kind, name: labels[at - 1]!, tag: labels.slice(0, at - 1).join('.'), dc };
}

function worstCheckStatus(i: Instance): string {
  const all = (i.Checks ?? []).map(c => c.Status);
  return all.includes('critical') ? 'critical' : all.includes('warning') ? 'warning' : 'passing';
}

/** What the catalog holds for a queried name, as far as the page's token can read it. */
export interface CatalogInfo {
  /** The service's instances; undefined if the name is not a service's, or they could not be read. */
  instances?: Instance[];
  /** Whether the node exists; undefined if the name is not a node's, or it could not be read. */
  node?: boolean;
  /** All datacenters, if the name contains one. */
  datacenters?: string[];
  /** The rule that the token needs to see the object in the catalog. */
  missingRule?: string;
}

/** Why a response has no records. suspectToken means that the agent's DNS token may lack permissions. */
export interface Explanation {
  text: string;
  suspectToken?: boolean;
}

/** Explains a response without records. */
export function explainEmptyResponse(a: DNSResponse, s: ParsedName, { instances, node, datacenters, missingRule }: CatalogInfo = {}): Explanation {
  const domain = a.Domains[0]!;
  if (s.kind === 'foreign') {
    return {
      text: a.Code === 'REFUSED'
        ? `This name is outside the ${a.Domains.join(' or ')} domain. To resolve external names, set recursors in the agent configuration.`
        : `This name is outside the ${a.Domains.join(' or ')} domain, so the agent forwarded the query to its recursors.`,
    };
  }
  if (s.dc && datacenters && !datacenters.includes(s.dc)) return { text: `Datacenter ${s.dc} not found. Known datacenters: ${datacenters.join(', ')}.` };
  const where = s.dc && ` in ${s.dc}`;
  if (missingRule) return { text: `Cannot explain the empty response because your token does not have permission to read ${s.kind} ${s.name}${where}. Required rule: ${missingRule}` };
  if (s.kind === 'node') {
    if (a.Code === 'NOERROR') return { text: `Node ${s.name} has no ${a.Type} record.` };
    return node ? { text: `Node ${s.name} exists${where}, but the agent's DNS token might be missing node:read.`, suspectToken: true } : { text: `Node ${s.name} not found${where}.` };
  }
  if (s.kind === 'query') return { text: `Prepared query ${s.name} does not exist or returned no healthy instances.` };
  if (s.kind !== 'service') return { text: `Use a name such as web.service.${domain} or n1.node.${domain}.` };
  if (!instances) return { text: `Failed to read service ${s.name}${where} from the catalog.` };
  if (instances.length === 0) return { text: `Service ${s.name} is not registered${where}.` };
  const tagged = s.tag ? instances.filter(i => i.Service.Tags?.some(t => t.toLowerCase() === s.tag)) : instances;
  if (tagged.length === 0) return { text: `${s.name} has ${pluralize(instances.length, 'instance')}, but none with the tag ${s.tag}.` };
  const found = tagged.filter(i => worstCheckStatus(i) !== 'critical').length;
  const which = `${s.name} has ${pluralize(tagged.length, 'instance')}${s.tag && ` with the tag ${s.tag}`}`;
  if (found === 0) return { text: `${which}, but ${tagged.length === 1 ? 'it is critical' : 'all are critical'}. Critical instances are excluded from DNS results.` };
  if (a.Code === 'NOERROR') return { text: `${which}, but no ${a.Type} records.` };
  return {
    text: `${which}, and ${found} ${found === 1 ? 'is' : 'are'} not critical. Check that the agent's DNS token has node:read and service:read on "${s.name}". If only_passing is set, instances with a warning are also excluded.`,
    suspectToken: true,
  };
}

/** Returns the dig command for the same query. */
export function digCommand(a: DNSResponse, type: string): string {
  const [, host = '127.0.0.1', port = '8600'] = /^\[?(.+?)\]?:(\d+)$/.exec(a.Server ?? '') ?? [];
  return [`dig @${host} -p ${port}`, /^[-+@]/.test(a.Name) && '-q', shellQuote(a.Name), type].filter(Boolean).join(' ');
}
