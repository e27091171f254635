// The calls to and from a service, as in /v1/ctl/topology.

/** A condition for calls. */
export interface Step {
  Check: 'source' | 'upstream' | 'intention' | 'destination';
  OK: boolean;
  Text: string;
  /** Changes the condition, or shows more about it. */
  Command?: string;
}

/** The calls from one service to another; `allServices` stands for those that no other call names. */
export interface Edge {
  From: string;
  To: string;
  /** Cluster of the other service; absent for this one. */
  Peer?: string;
  /** The name that the caller uses, if it is known. */
  Upstream?: string;
  Datacenter?: string;
  /** Number of proxies with the upstream; absent if no registration asks for these calls. */
  Proxies?: number;
  /** Where the caller connects. */
  Address?: string;
  /** Absent if another cluster decides. */
  Result?: 'allow' | 'deny' | 'permissions';
  Steps: Step[];
}

/** Instances to which calls go. Those in another datacenter or cluster are not counted. */
export interface Target {
  Service: string;
  Subset?: string;
  Datacenter?: string;
  Peer?: string;
  Instances: number;
  Healthy: number;
  Problem?: string;
}

/** Where the calls to a service go: each group of requests has shares, and each share a target with those that replace it. */
export interface Chain {
  Protocol: string;
  Rules: { Requests: string; Shares: { Percent: number; Targets: Target[] }[] }[];
  Problem?: string;
}

export interface Proxy {
  Node: string;
  ID: string;
  Service: string;
  Address: string;
  Port: number;
  Native?: boolean;
  Transparent?: boolean;
  Status: 'passing' | 'warning' | 'critical';
  Reason?: string;
}

export interface Topology {
  Service: string;
  Proxies: Proxy[];
  Calls: Edge[];
  Chains: Record<string, Chain>;
}

/** The first condition that is not met. */
export const firstFailedStep = (c: Edge): Step | undefined => c.Steps.find(s => !s.OK);

const equalFold = (a: string | undefined, b: string): boolean => a?.toLowerCase() === b.toLowerCase();

/** The calls from one service that go to another, or use its name. If there are upstreams for them, they say which calls are meant. */
export function edgesBetween(all: Edge[], from: string, to: string): Edge[] {
  const found = all.filter(c => equalFold(c.From, from) && (equalFold(c.To, to) || equalFold(c.Upstream, to)));
  const withUpstream = found.filter(c => c.Proxies);
  return withUpstream.length > 0 ? withUpstream : found;
}
