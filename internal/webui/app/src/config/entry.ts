// Configuration entries as JSON documents.
import type { Permission } from '../api/permissions.ts';
import { parseJSON, stringifyJSON } from '../api/json.ts';
import { withoutPrototype } from '../ui/dictionary.ts';
import type { Uint } from '../api/types.ts';

/** A configuration entry as in /v1/config. */
export interface ConfigEntry {
  Kind: string;
  Name: string;
  CreateIndex: Uint;
  ModifyIndex: Uint;
  [field: string]: unknown;
}

/** The writable kinds, with their purpose and the template for a new entry. */
export const entryKinds = withoutPrototype<{ purpose: string; name?: string; template: Record<string, unknown> }>({
  'service-defaults': { purpose: 'protocol and limits for a service', template: { Protocol: 'http' } },
  'service-resolver': {
    purpose: 'subsets, redirects and failover',
    template: { DefaultSubset: 'v1', Subsets: { v1: { Filter: 'Service.Meta.version == v1' } } },
  },
  'service-splitter': {
    purpose: 'weighted traffic splitting, such as for a canary release',
    template: {
      Splits: [
        { Weight: 90, ServiceSubset: 'v1' },
        { Weight: 10, ServiceSubset: 'v2' },
      ],
    },
  },
  'service-router': {
    purpose: 'routing rules for HTTP requests',
    template: { Routes: [{ Match: { HTTP: { PathPrefix: '/admin' } }, Destination: { Service: 'admin' } }] },
  },
  'service-intentions': { purpose: 'rules that allow or deny traffic to a service', template: { Sources: [{ Name: 'web', Action: 'allow' }] } },
  'proxy-defaults': { purpose: 'default protocol and proxy settings for all services', name: 'global', template: { Config: { protocol: 'http' } } },
  mesh: { purpose: 'mesh-wide settings', name: 'mesh', template: {} },
  'exported-services': {
    purpose: 'services exported to cluster peers',
    name: 'default',
    template: { Services: [{ Name: 'web', Consumers: [{ Peer: 'paris' }] }] },
  },
  'ingress-gateway': {
    purpose: 'mesh services exposed to external clients',
    template: { Listeners: [{ Port: 8080, Protocol: 'http', Services: [{ Name: 'web', Hosts: ['web.example.com'] }] }] },
  },
  'terminating-gateway': { purpose: 'external services reachable from the mesh', template: { Services: [{ Name: 'billing' }] } },
  'api-gateway': {
    purpose: 'API gateway listeners that routes attach to',
    template: { Listeners: [{ Name: 'web', Port: 8080, Protocol: 'http' }] },
  },
  'http-route': {
    purpose: 'HTTP routing rules for an API gateway',
    template: { Parents: [{ Kind: 'api-gateway', Name: 'edge' }], Rules: [{ Services: [{ Name: 'web' }] }] },
  },
  'tcp-route': {
    purpose: 'TCP routing for an API gateway',
    template: { Parents: [{ Kind: 'api-gateway', Name: 'edge' }], Services: [{ Name: 'web' }] },
  },
  'inline-certificate': { purpose: 'TLS certificate for an API gateway', template: { Certificate: '', PrivateKey: '' } },
  'file-system-certificate': {
    purpose: 'TLS certificate files for an API gateway',
    template: { Certificate: '/etc/tls/web.pem', PrivateKey: '/etc/tls/web.key' },
  },
  'jwt-provider': {
    purpose: 'JWT issuer used to authenticate requests',
    template: { Issuer: 'https://login.example.com', JSONWebKeySet: { Remote: { URI: 'https://login.example.com/keys' } } },
  },
});

/** Returns the permissions required to write an entry. */
export function entryWritePermissions(kind: string, name: string): Permission[] {
  if (kind === 'service-intentions') return [{ resource: 'intention', name, access: 'write' }];
  const isServiceKind = ['service-defaults', 'service-resolver', 'service-splitter', 'service-router'].includes(kind);
  return [isServiceKind ? { resource: 'service', name, access: 'write' } : { resource: 'mesh', access: 'write' }];
}

/** Formats an entry as a document, without the fields that the servers add. */
export function formatEntry(e: Partial<ConfigEntry>): string {
  const { Hash: _, CreateIndex: __, ModifyIndex: ___, ...writable } = e as Record<string, unknown>;
  return `${stringifyJSON(writable, 2)}\n`;
}

/** Returns the initial document for a new entry. */
export const newEntryDocument = (kind: string, name: string): string => formatEntry({ Kind: kind, Name: name, ...entryKinds[kind]?.template });

/** Summarizes an entry for lists: the fields that are set, with their values or list lengths. */
export function summarizeEntry(e: ConfigEntry): string {
  const parts: string[] = [];
  let length = 0;
  const addField = (name: string, v: unknown): void => {
    if (v === null || v === undefined || v === '' || v === 0 || v === false || length > 200) return;
    if (typeof v === 'object' && !Array.isArray(v)) {
      for (const [field, value] of Object.entries(v)) addField(`${name}.${field}`, value);
      return;
    }
    if (Array.isArray(v) && v.length === 0) return;
    const text = `${name} ${Array.isArray(v) ? v.length : v}`;
    length += text.length;
    parts.push(text);
  };
  for (const [field, value] of Object.entries(e))
    if (!['Kind', 'Name', 'Hash', 'CreateIndex', 'ModifyIndex', 'Partition', 'Namespace'].includes(field)) addField(field, value);
  return parts.join(', ');
}

/** Returns the line of the field with a path from a server error, such as "Splits[0].Weight"; 0 if it is not found. */
export function findFieldLine(text: string, target: string): number {
  const normalize = (s: string) => s.toLowerCase().replaceAll('_', '');
  const levels: { at: string; n: number; list: boolean }[] = []; // the enclosing objects and lists
  let here = '', field = '', found: number | undefined;
  for (const token of text.matchAll(/"(?:[^"\\]|\\.)*"(\s*:)?|[{}[\],]/g)) {
    const outer = levels.at(-1);
    if (token[1]) {
      field = token[0].slice(1, token[0].lastIndexOf('"'));
      here = outer?.at ? `${outer.at}.${field}` : field;
      if (normalize(here) === normalize(target)) found = token.index;
    } else if (token[0] === '{' || token[0] === '[') {
      levels.push({ at: outer?.list ? `${outer.at}[${outer.n}]` : levels.length === 0 ? '' : here, n: 0, list: token[0] === '[' });
    } else if (token[0] === '}' || token[0] === ']') levels.pop();
    else if (token[0] === ',' && outer) outer.n++;
    if (found !== undefined) break;
  }
  return found === undefined ? 0 : text.slice(0, found).split('\n').length;
}

/** Prefixes an unknown-field error with the field's line number. */
export function addLineNumber(problem: string, text: string): string {
  const key = /^invalid config key ("(?:[^"\\]|\\.)*")/.exec(problem)?.[1];
  const line = key ? findFieldLine(text, key.slice(1, -1)) : 0;
  return line > 0 ? `Line ${line}: ${problem}` : problem;
}

/** Throws if a document's kind or name differs from the open entry's, because it would be written as another entry. */
export function assertSameEntry(text: string, kind: string, name: string): void {
  const e = parseJSON(text) as Record<string, unknown>;
  const getField = (target: string) => Object.entries(e ?? {}).find(([m]) => m.toLowerCase() === target)?.[1];
  const fixed = entryKinds[kind]?.name;
  if (getField('kind') !== kind || (getField('name') ?? fixed) !== name) {
    throw new Error(`Kind must be "${kind}" and Name must be "${name}". To use a different kind or name, create a new config entry.`);
  }
}
