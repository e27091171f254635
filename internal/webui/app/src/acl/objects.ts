// Tokens, policies, roles and auth methods as in /v1/acl, and their summaries for lists.

export interface Link {
  ID?: string;
  Name?: string;
}
export interface ServiceIdentity {
  ServiceName: string;
  Datacenters?: string[];
}
export interface NodeIdentity {
  NodeName: string;
  Datacenter: string;
}
export interface TemplatedPolicy {
  TemplateName: string;
  TemplateVariables?: { name?: string };
  Datacenters?: string[];
}

/** The sources of a token's or role's permissions. */
export interface Grants {
  Policies?: Link[];
  Roles?: Link[];
  ServiceIdentities?: ServiceIdentity[];
  NodeIdentities?: NodeIdentity[];
  TemplatedPolicies?: TemplatedPolicy[];
}

export interface Token extends Grants {
  AccessorID: string;
  /** "<hidden>" unless the reader has acl:write. Lists drop it because they can be exported. */
  SecretID?: string;
  Description: string;
  Local?: boolean;
  AuthMethod?: string;
  ExpirationTime?: string;
  CreateTime: string;
  CreateIndex: number;
  ModifyIndex: number;
}

export interface Policy {
  ID: string;
  Name: string;
  Description: string;
  /** Absent in lists. */
  Rules?: string;
  Datacenters?: string[];
  CreateIndex: number;
  ModifyIndex: number;
}

export interface Role extends Grants {
  ID: string;
  Name: string;
  Description: string;
  CreateIndex: number;
  ModifyIndex: number;
}

export interface AuthMethod {
  Name: string;
  Type: string;
  DisplayName?: string;
  Description?: string;
  MaxTokenTTL?: string;
  TokenLocality?: string;
  Config?: unknown;
  CreateIndex: number;
  ModifyIndex: number;
}

export interface BindingRule {
  ID: string;
  Description: string;
  AuthMethod: string;
  Selector: string;
  BindType: string;
  BindName: string;
  ModifyIndex: number;
}

/** Returns the tokens without their secrets. */
export const withoutSecrets = (all: Token[]): Token[] => all.map(t => ({ ...t, SecretID: undefined }));

/** The accessor ID of the anonymous token. */
export const anonymousAccessorID = '00000000-0000-0000-0000-000000000002';
/** The ID of the global-management policy. */
export const managementPolicyID = '00000000-0000-0000-0000-000000000001';

/** Reports whether the global-management policy is attached directly; roles are not searched. */
export const isManagement = (g: Grants): boolean => !!g.Policies?.some(p => p.ID === managementPolicyID || p.Name === 'global-management');

/** Returns a token's display name: its description, or the start of its accessor ID. */
export const tokenTitle = (t: Pick<Token, 'AccessorID' | 'Description'>): string =>
  t.Description || (t.AccessorID === anonymousAccessorID ? 'anonymous' : 'token ' + t.AccessorID.slice(0, 8));

/** Returns the names of everything that grants a token or role its permissions. */
export function grantNames(g: Grants): string[] {
  return [
    ...(g.Roles ?? []).map(r => r.Name ?? r.ID ?? ''),
    ...(g.Policies ?? []).map(p => p.Name ?? p.ID ?? ''),
    ...(g.ServiceIdentities ?? []).map(s => 'service ' + s.ServiceName),
    ...(g.NodeIdentities ?? []).map(n => 'node ' + n.NodeName),
    ...(g.TemplatedPolicies ?? []).map(t => [t.TemplateName, t.TemplateVariables?.name].filter(Boolean).join(' ')),
  ];
}

/** How long before its expiry a token is flagged. */
const expiryWarningMs = 24 * 3600_000;

/** Classifies an expiration time relative to the agent's time `now`. */
export function expiryState(time: string | undefined, now: number): 'never' | 'expired' | 'soon' | 'later' {
  if (!time) return 'never';
  const remaining = Date.parse(time) - now;
  return remaining <= 0 ? 'expired' : remaining < expiryWarningMs ? 'soon' : 'later';
}

/**
 * Parses a form's grants, one per line: `policy NAME`, `role NAME`, `service NAME`, `node NAME [DATACENTER]`, `template
 * NAME [VALUE]`. The first line that is none of these is returned as `invalidLine`.
 *
 * A line that `formatGrants` wrote for `old` yields the original grant, including fields that the line omits.
 */
export function parseGrants(text: string, datacenter: string, old: Grants = {}): { grants: Required<Grants>; invalidLine?: string } {
  const g: Required<Grants> = { Policies: [], Roles: [], ServiceIdentities: [], NodeIdentities: [], TemplatedPolicies: [] };
  const kept = new Map(grantLines(old));
  for (const line of text
    .split('\n')
    .map(l => l.trim().replace(/\s+/g, ' '))
    .filter(Boolean)) {
    const before = kept.get(line);
    if (before) {
      (g[before.field] as unknown[]).push(before.grant);
      continue;
    }
    const [kind, name, more, ...rest] = line.split(' ');
    if (!name || rest.length || (more && kind !== 'node' && kind !== 'template')) return { grants: g, invalidLine: line };
    if (kind === 'policy') g.Policies.push({ Name: name });
    else if (kind === 'role') g.Roles.push({ Name: name });
    else if (kind === 'service') g.ServiceIdentities.push({ ServiceName: name });
    else if (kind === 'node') g.NodeIdentities.push({ NodeName: name, Datacenter: more ?? datacenter });
    else if (kind === 'template') g.TemplatedPolicies.push({ TemplateName: name, ...(more && { TemplateVariables: { name: more } }) });
    else return { grants: g, invalidLine: line };
  }
  return { grants: g };
}

/** Formats grants as `parseGrants` reads them. */
export const formatGrants = (g: Grants): string =>
  grantLines(g)
    .map(([line]) => line)
    .join('\n');

function grantLines(g: Grants): [string, { field: keyof Grants; grant: unknown }][] {
  const lines = <T>(field: keyof Grants, all: T[] | undefined, line: (grant: T) => string) =>
    (all ?? []).map((grant): [string, { field: keyof Grants; grant: unknown }] => [line(grant), { field, grant }]);
  return [
    ...lines('Policies', g.Policies, p => `policy ${p.Name ?? p.ID}`),
    ...lines('Roles', g.Roles, r => `role ${r.Name ?? r.ID}`),
    ...lines('ServiceIdentities', g.ServiceIdentities, s => `service ${s.ServiceName}`),
    ...lines('NodeIdentities', g.NodeIdentities, n => `node ${n.NodeName} ${n.Datacenter}`),
    ...lines('TemplatedPolicies', g.TemplatedPolicies, t => `template ${t.TemplateName} ${t.TemplateVariables?.name ?? ''}`.trim()),
  ];
}
