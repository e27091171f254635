// Members of the gossip pools.
import type { Health, Member } from '../api/types.ts';
import { HealthBadge } from '../ui/display.tsx';

const statusNames = ['none', 'alive', 'leaving', 'left', 'failed'];

/** Returns the name of a member's status. */
export const memberStatus = (m: Member): string => statusNames[m.Status] ?? 'unknown';

/** Returns ctl's own version for a ctl agent ("1.21.4:ctl0.3.0"), and Consul's for a Consul agent ("1.16.4:59b8b905"). */
export function memberVersion(m: Member): string {
  const tag = m.Tags.build ?? '';
  return /:ctl(.+)/.exec(tag)?.[1] ?? tag.split(':')[0]!;
}

const healthByStatus: Record<string, Health> = { alive: 'passing', leaving: 'warning', failed: 'critical' };

/** Maps a member's status to the health that determines its color and icon. */
export const healthForStatus = (state: string): Health => healthByStatus[state] ?? 'maintenance';

/** A member of the LAN or WAN pool. */
export interface PoolMember extends Member {
  pool: 'LAN' | 'WAN';
  state: string;
  /** 'client', 'server' or, if the token can read the Raft configuration, 'leader', 'voter' or 'non-voter'. */
  role: string;
  /** The binary's version, without the revision. */
  build: string;
}

/** Adds the pool, status and role to a member. roles maps the servers' node names to their roles, if known. */
export function toPoolMember(m: Member, pool: 'LAN' | 'WAN', roles?: ReadonlyMap<string, string>): PoolMember {
  const role = m.Tags.role === 'consul' ? (pool === 'LAN' && roles?.get(m.Name)) || 'server' : 'client';
  return { ...m, pool, state: memberStatus(m), role, build: memberVersion(m) };
}

/** Shows a member's status as icon, label and color. */
export const MemberStatusBadge = ({ status }: { status: string }) => <HealthBadge health={healthForStatus(status)} label={status} />;
