// Raft servers, merged from the `raft` and `members` topics and autopilot, and the impact of losing each.
import type { Member, RaftRow, RaftServer } from '../api/types.ts';
import { memberStatus, memberVersion } from './members.tsx';

/** A server in the response of operator/autopilot/state. */
export interface AutopilotServer {
  ID: string;
  Name: string;
  Address: string;
  Healthy: boolean;
  /** Time since the last contact with the leader, such as "12.5ms". */
  LastContact: string;
  LastTerm: number;
  LastIndex: number;
  StableSince: string;
}

export interface Server extends RaftServer {
  name: string;
  /** Its state in the gossip pool; '' if it is not a member. */
  gossip: string;
  /** Its version; '' if it is not a member. */
  version: string;
  /** The agent's verdict is that it is down. */
  missing: boolean;
  /** Autopilot's view of the server; undefined if there is none, as without a leader. */
  judged?: AutopilotServer;
  /** The number of log entries that it lags behind the leader; undefined if unknown. */
  behind?: number;
}

/** Merges the sources. Raft servers that gossip or autopilot does not know also get a row. */
export function mergeServerInfo(raft: RaftRow | undefined, members: Iterable<Member>, autopilot: Iterable<AutopilotServer>, q?: Quorum | null): Server[] {
  const byAddress = new Map([...autopilot].map(j => [j.Address, j]));
  const byName = new Map([...members].map(m => [m.Name, m]));
  const newest = Math.max(0, ...[...byAddress.values()].map(j => j.LastIndex));
  return (raft?.Servers ?? []).map(s => {
    const j = byAddress.get(s.Address);
    const name = s.Node || j?.Name || s.ID;
    const member = byName.get(name);
    const version = member ? memberVersion(member) : '';
    return { ...s, name, version, gossip: member ? memberStatus(member) : '', missing: !!q?.Missing.includes(s.ID), judged: j, behind: j && Math.max(0, newest - j.LastIndex) };
  });
}

/** Reports whether a server is healthy according to autopilot or, failing that, gossip. */
export function isServerHealthy(s: Server): boolean {
  if (s.missing || s.gossip === 'failed' || s.gossip === 'left') return false;
  return s.judged ? s.judged.Healthy : s.gossip !== 'leaving';
}

/** The voters, as the agent has evaluated them. */
export interface Quorum {
  Alive: number;
  /** 0 if the servers cannot be read. */
  Needed: number;
  /** The IDs of the voters that are down. */
  Missing: string[];
}

/** Returns the impact of losing a server, with the health to display for it. */
export function impactOfLosing(q: Quorum | null | undefined, s: Server): { text: string; health: 'passing' | 'critical' | '' } {
  if (!s.Voter) return { text: 'no impact', health: '' };
  if (!q?.Needed) return { text: 'unknown', health: '' };
  if (q.Alive - (q.Missing.includes(s.ID) ? 0 : 1) < q.Needed) return { text: 'quorum lost', health: 'critical' };
  return { text: s.Leader ? 'new election' : 'quorum holds', health: 'passing' };
}
