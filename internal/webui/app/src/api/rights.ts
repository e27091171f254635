// What the token may do.
import { computed, effect, signal, type ReadonlySignal } from '@preact/signals';
import { localDC, route } from '../ui/router.ts';
import { apiRoot, get } from './http.ts';
import { parseJSON, stringifyJSON } from './json.ts';
import { token } from './session.ts';

/** A permission that an act needs, as in POST /v1/internal/acl/authorize. docs/reference/rights.md lists those of each request. */
export interface Permission {
  /** 'key', 'service', 'node', 'operator', 'acl', …; 'intention' is who may call a service. */
  resource: string;
  /** The name or key; '' for resources without one. */
  name?: string;
  access: 'read' | 'write' | 'list';
}

/** Resources whose rules have no name. */
const unnamedResources = new Set(['acl', 'keyring', 'mesh', 'operator', 'peering']);

/** Reports whether rules for a resource have a name. */
export const isNamedResource = (resource: string): boolean => !unnamedResources.has(resource);

/** A permission in the form of `ctl acl explain`: "key:write app/colour". */
export const formatPermission = (n: Permission): string => `${n.resource}:${n.access}${n.name ? ` ${n.name}` : ''}`;

/**
 * The rule of a policy that gives a permission: `key "app/colour" { policy = "write" }`. For a key that ends with a slash, it is one for
 * all keys below it. With begins, the rule is for all names that begin with that of the permission.
 */
export function policyRuleFor(n: Permission, asPrefix = false): string {
  if (!isNamedResource(n.resource)) return `${n.resource} = "${n.access}"`;
  const name = n.name ?? '', isIntention = n.resource === 'intention', all = isIntention && name === '*';
  const prefix = asPrefix || all || !name || n.access === 'list' || (n.resource === 'key' && name.endsWith('/'));
  const head = `${isIntention ? 'service' : n.resource}${prefix ? '_prefix' : ''} ${JSON.stringify(all ? '' : name)}`;
  return isIntention ? `${head} { policy = "read", intentions = "${n.access}" }` : `${head} { policy = "${n.access}" }`;
}

/** The missing permission in a refusal of the agent: `… lacks permission 'key:write' on "app/"`; undefined if it names none. */
export function parseMissingPermission(errorText: string): Permission | undefined {
  const found = /lacks permission '([a-z]+):(read|write|list)'(?: on ("(?:[^"\\]|\\.)*"))?/.exec(errorText);
  if (!found) return undefined;
  try {
    return { resource: found[1]!, name: found[3] ? JSON.parse(found[3]) : '', access: found[2] as Permission['access'] };
  } catch {
    return undefined; // an escape that only Go knows
  }
}

/** The permissions without which a topic or the list at a path does not have all of its rows. The agent leaves the others out. */
export function readPermissionsFor(source: string): Permission[] {
  const [, head = '', name = ''] = /^([a-z/-]+):?(.*)/.exec(source) ?? [], access = 'read', node: Permission = { resource: 'node', name: '', access };
  if (head.startsWith('acl/')) return [{ resource: 'acl', access }];
  const resource = ({ services: 'service', service: 'service', 'connect/intentions': 'service', 'ctl/topology': 'service', nodes: 'node', node: 'node', members: 'node', checks: 'service', kv: 'key', key: 'key', level: 'key', raft: 'operator', log: 'agent' } as Record<string, string>)[head];
  if (resource === undefined) return [];
  const primary: Permission = { resource, name: ['service', 'node', 'kv', 'key', 'level'].includes(head) ? name : '', access };
  return head === 'service' || head === 'checks' ? [primary, node] : [primary]; // instances and checks belong to a service and to a node
}

/** An answer about a permission, with whose rule it is. */
export interface ACLDecision extends Permission {
  allow: boolean;
  /** The policy and its rule that decided; '' if the default did. */
  policy: string;
  rule: string;
}

/** The largest number of questions that the agent answers at once. */
const maxBatchSize = 64;

/** Asks what a token may do in the datacenter of the screen: that of this tab, or that with an accessor. */
export async function checkPermissions(permissions: Permission[], options: { accessor?: string; token?: string; dc?: string } = {}): Promise<ACLDecision[]> {
  const all: ACLDecision[] = [];
  for (let i = 0; i < permissions.length; i += maxBatchSize) {
    const body = permissions.slice(i, i + maxBatchSize).map(n => ({ Resource: n.resource, Segment: n.name ?? '', Access: n.access, AccessorID: options.accessor }));
    const secret = options.token ?? token.value;
    const url = new URL('internal/acl/authorize?explain', apiRoot), dc = options.dc ?? route.peek().dc;
    if (dc) url.searchParams.set('dc', dc);
    // Not by send(): a refusal there may lead to a question here.
    const r = await fetch(url, {
      method: 'POST', body: stringifyJSON(body), cache: 'no-store', headers: secret ? { 'X-Consul-Token': secret } : {},
    });
    if (!r.ok) throw new Error(await r.text());
    const results = parseJSON(await r.text()) as { Allow: boolean; Policy?: string; Rule?: string }[];
    results.forEach((a, n) => all.push({ ...permissions[i + n]!, allow: a.Allow, policy: a.Policy ?? '', rule: a.Rule ?? '' }));
  }
  return all;
}

/** Time for which an answer is used, because policies may change, in ms. */
const decisionTTLMs = 30_000;

/**
 * What is known of one token. Unknown permissions count as given: the agent decides about each request anyway, and a greyed act that is
 * permitted would be worse than a refusal that names the rule. All questions of one moment are sent together.
 */
export class PermissionCache {
  private decisions = new Map<string, { allow: boolean; expiresAt: number }>();
  private inFlight = new Set<string>();
  private queue: Permission[] = [];

  constructor(
    private readonly fetchDecisions: (permissions: Permission[]) => Promise<{ allow: boolean }[]>,
    private readonly onChange: () => void,
    private readonly now: () => number = Date.now,
  ) {}

  /** Returns whether the token lacks a permission, and asks if this is unknown or old. */
  isDenied(n: Permission): boolean {
    const id = formatPermission(n), v = this.decisions.get(id);
    if ((!v || v.expiresAt < this.now()) && !this.inFlight.has(id)) {
      this.inFlight.add(id);
      if (this.queue.push(n) === 1) queueMicrotask(() => void this.flushQueue());
    }
    return v?.allow === false;
  }

  /** Returns whether it is known if the token has a permission, and asks if not. */
  isKnown(n: Permission): boolean {
    this.isDenied(n);
    return this.decisions.has(formatPermission(n));
  }

  private async flushQueue(): Promise<void> {
    const permissions = this.queue;
    this.queue = [];
    let results: { allow: boolean }[] = [];
    try {
      results = await this.fetchDecisions(permissions);
    } catch {
      // The permissions stay as they were, and are asked for again later.
    }
    let changed = false;
    permissions.forEach((n, i) => {
      const id = formatPermission(n), before = this.decisions.get(id)?.allow, allow = results[i]?.allow ?? before ?? true;
      this.inFlight.delete(id);
      this.decisions.set(id, { allow, expiresAt: this.now() + decisionTTLMs });
      changed ||= allow !== before;
    });
    if (changed) this.onChange();
  }
}

/** Whether access control is on; undefined until identity.ts has found out. */
export const aclsEnabled = signal<boolean | undefined>(undefined);

/** Reports whether a datacenter has access control. */
async function areACLsEnabledIn(dc: string): Promise<boolean> {
  if (dc !== localDC) return (await get<{ Phase: string }>('ctl/acl/phase', { dc })).Phase !== 'off';
  let stop = () => {};
  const on = await new Promise<boolean>(done => (stop = effect(() => void (aclsEnabled.value !== undefined && done(aclsEnabled.value)))));
  stop();
  return on;
}

const cacheVersion = signal(0);
const datacenter = computed(() => route.value.dc);
/** Only those of the current token in the current datacenter, which may have its own tokens and policies. */
const permissionCache = computed(() => {
  const dc = datacenter.value, secret = token.value;
  // Without access control the agent would refuse the question.
  return new PermissionCache(async permissions => (await areACLsEnabledIn(dc) ? checkPermissions(permissions, { dc, token: secret }) : permissions.map(() => ({ allow: true }))), () => cacheVersion.value++);
});

/** '' if the token has all permissions or they are not known yet, otherwise the missing rule: `key "app/" { policy = "write" }`. */
export function missingRuleSignal(permissions: Permission[]): ReadonlySignal<string> {
  return computed(() => {
    void cacheVersion.value;
    const denied = permissions.find(n => permissionCache.value.isDenied(n));
    return denied ? policyRuleFor(denied) : '';
  });
}

/** Asks now for the first rule that the token lacks; '' if it has all permissions. */
export async function fetchMissingRule(permissions: Permission[]): Promise<string> {
  if (!(await areACLsEnabledIn(route.peek().dc))) return '';
  const denied = (await checkPermissions(permissions)).find(v => !v.allow);
  return denied ? policyRuleFor(denied) : '';
}

/** Those of the permissions that the token lacks; undefined until this is known. */
export function deniedPermissions(permissions: readonly Permission[]): Permission[] | undefined {
  void cacheVersion.value;
  const all = permissions.map(n => permissionCache.value.isKnown(n));
  return all.every(Boolean) ? permissions.filter(n => permissionCache.value.isDenied(n)) : undefined;
}
