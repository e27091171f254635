// Members of the gossip pools.
import type { Health, Member } from '../api/types.ts';
import { HealthBadge } from '../ui/words.tsx';

const statusNames = ['none', 'alive', 'leaving', 'left', 'failed'];

/** The state of a member in words. */
export const memberStatus = (m: Member): string => statusNames[m.Status] ?? 'unknown';

const healthByStatus: Record<string, Health> = { alive: 'passing', leaving: 'warning', failed: 'critical' };

/** The colour and sign of a member's state. */
export const healthForStatus = (state: string): Health => healthByStatus[state] ?? 'maintenance';

/** A member of the LAN or WAN pool. */
export interface PoolMember extends Member {
  pool: 'LAN' | 'WAN';
  state: string;
  /** 'client', 'server' or, if the token may read Raft, 'leader', 'voter', 'non-voter'. */
  role: string;
  /** Version of the program, without the revision. */
  build: string;
}

/** roles are those of the servers by node name, as far as they are known. */
export function toPoolMember(m: Member, pool: 'LAN' | 'WAN', roles?: ReadonlyMap<string, string>): PoolMember {
  const role = m.Tags.role === 'consul' ? (pool === 'LAN' && roles?.get(m.Name)) || 'server' : 'client';
  return { ...m, pool, state: memberStatus(m), role, build: (m.Tags.build ?? '').split(':')[0]! };
}

/** The state of a member: sign, word and colour. */
export const MemberStatusBadge = ({ status }: { status: string }) => <HealthBadge health={healthForStatus(status)} label={status} />;
