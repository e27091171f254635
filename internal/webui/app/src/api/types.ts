// Rows and responses of the HTTP API, with the fields that the screens use.

/** An unsigned integer in the API. Values that a number would round are a bigint. */
export type Uint = number | bigint;

export type Health = 'passing' | 'warning' | 'critical' | 'maintenance';

/** Row of the topic `services`. */
export interface ServiceRow {
  Name: string;
  Kind: string;
  Tags: string[] | null;
  Instances: number;
  Passing: number;
  Warning: number;
  Critical: number;
  /** Instances in maintenance mode; they also count as critical. */
  Maintenance?: number;
  /** A node with instances whose own checks fail. */
  FailingNode?: string;
  /** The service for which the instances are sidecar proxies. */
  ProxyFor?: string;
}

export interface NodeInfo {
  ID: string;
  Node: string;
  Address: string;
  Datacenter: string;
  TaggedAddresses: Record<string, string> | null;
  Meta: Record<string, string> | null;
  PeerName?: string;
}

export interface Service {
  Kind?: string;
  ID: string;
  Service: string;
  Tags: string[] | null;
  Address: string;
  Port: number;
  SocketPath?: string;
  Meta: Record<string, string> | null;
  Weights?: { Passing: number; Warning: number };
  Proxy?: { DestinationServiceName?: string; Upstreams?: { DestinationName: string; LocalBindPort: number }[] | null };
}

export interface Check {
  Node: string;
  CheckID: string;
  Name: string;
  Status: string;
  Notes: string;
  Output: string;
  ServiceID: string;
  ServiceName: string;
  ServiceTags: string[] | null;
  Type: string;
  Interval?: string;
}

/** Row of the topic `service:NAME`. */
export interface Instance {
  Node: NodeInfo;
  Service: Service;
  Checks: Check[] | null;
}

/** Row of the topic `nodes`. */
export interface NodeRow extends NodeInfo {
  Services: number;
  Passing: number;
  Warning: number;
  Critical: number;
  Maintenance: boolean;
  MaintenanceReason: string;
}

/** Row of the topics `kv:PREFIX` and `key:KEY`, also of `/v1/kv/`. */
export interface KeyRow {
  Key: string;
  /** Base64; null is an empty value. */
  Value: string | null;
  Flags: Uint;
  CreateIndex: Uint;
  ModifyIndex: Uint;
  LockIndex: Uint;
  Session?: string;
}

/** Row of the topic `level:PREFIX`. */
export interface LevelRow {
  Key: string;
  Dir?: boolean;
}

/** Row of the topics `members` and `members:wan`. */
export interface Member {
  Name: string;
  Addr: string;
  Port: number;
  Tags: Record<string, string>;
  /** 1 alive, 2 leaving, 3 left, 4 failed. */
  Status: number;
}

/** The row of the topic `raft`. */
export interface RaftRow {
  Leader: string;
  LeaderAddr: string;
  Term: Uint;
  Commit: Uint;
  Applied: Uint;
  LastLog: Uint;
  Snapshot: Uint;
  Servers: RaftServer[] | null;
}

export interface RaftServer {
  ID: string;
  Node: string;
  Address: string;
  Leader: boolean;
  Voter: boolean;
}

/** Maps a topic's name, up to the colon, to its row type. */
export interface TopicRows {
  services: ServiceRow;
  service: Instance;
  nodes: NodeRow;
  node: unknown;
  checks: Check;
  kv: KeyRow;
  key: KeyRow;
  level: LevelRow;
  members: Member;
  raft: RaftRow;
  log: string;
}
