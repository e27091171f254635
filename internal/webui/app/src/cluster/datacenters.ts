// The state of all datacenters, as seen by a server in the local one.
import type { Health } from '../api/types.ts';
import { pluralize } from './text.ts';

/** A row of ctl/datacenters. */
export interface Datacenter {
  Name: string;
  /** '' if there is none. */
  Leader: string;
  /** The round-trip time to the nearest server in seconds; null if none responds. */
  RoundTrip: number | null;
  Servers: { Name: string; Address: string; Status: string; Error: string }[];
  /** The number of critical checks; null if it is unknown. */
  Failing: number | null;
  Copies: Replication[];
  Error: string;
}

/** The replication of data from another datacenter. */
export interface Replication {
  What: string;
  From: string;
  /** The replication lag in seconds. */
  Lag: number;
  Error: string;
}

/** Returns the replication that fails or lags most, or undefined if all are up to date. */
export function worstReplication(d: Datacenter): Replication | undefined {
  return d.Copies.filter(c => c.Error || c.Lag >= 1).sort((a, b) => Number(!!b.Error) - Number(!!a.Error) || b.Lag - a.Lag)[0];
}

/** Returns a datacenter's most important problem; the text is '' if none is known. */
export function datacenterProblem(d: Datacenter): { health: Health; text: string } {
  const unreachable = d.Servers.filter(s => s.Error), replication = worstReplication(d);
  if (d.RoundTrip === null) return { health: 'critical', text: d.Error || unreachable[0]?.Error || 'unreachable' };
  if (!d.Leader) return { health: 'critical', text: 'no leader' };
  if (unreachable[0]) return { health: 'warning', text: `${unreachable[0].Name} is unreachable at ${unreachable[0].Address}: ${unreachable[0].Error}` };
  if (replication) return { health: replication.Error ? 'critical' : 'warning', text: `replication of ${replication.What} from ${replication.From}: ${replication.Error || `${Math.round(replication.Lag)} s behind`}` };
  if (d.Error) return { health: 'warning', text: d.Error };
  if (d.Failing) return { health: 'warning', text: pluralize(d.Failing, 'critical check') };
  return { health: 'passing', text: '' };
}
