// The timeline: rows of ctl/changes and lines of the agent's log.

import { agentNow } from '../api/store.ts';
import { withoutPrototype } from '../ui/dictionary.ts';
import { summarizeOutput } from './reason.ts';

/** A change in the response of ctl/changes. '' as a state means that the object did not exist. */
export interface Change {
  Time: string;
  Kind: 'health' | 'service' | 'member' | 'leader' | 'configuration';
  Node: string;
  Service?: string;
  ServiceID?: string;
  Check?: string;
  CheckName?: string;
  Before: string;
  After: string;
  Reason?: string;
}

export interface TimelineEntry {
  /** Unique, and the same if the same change is received again. */
  id: string;
  /** Milliseconds. */
  time: number;
  health: 'passing' | 'warning' | 'critical' | 'maintenance' | '';
  kind: string;
  object: string;
  text: string;
  /** The path segments of the object's screen. */
  to?: string[];
}

const timeFormat = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });
const weekdayFormat = new Intl.DateTimeFormat('en-GB', { weekday: 'short', hour: '2-digit', minute: '2-digit' });

/** Formats the time of day, with the weekday unless it is today. */
export const formatEntryTime = (ms: number): string => (new Date(ms).toDateString() === new Date(agentNow()).toDateString() ? timeFormat : weekdayFormat).format(ms);

/** Describes a change as the dashboard does. text is '' if the change is not worth an entry. */
export function entryFromChange(c: Change): TimelineEntry {
  const e: TimelineEntry = { id: [c.Time, c.Kind, c.Node, c.ServiceID, c.Check, c.After].join('\0'), time: Date.parse(c.Time), health: '', kind: c.Kind, object: c.Node, text: '' };
  switch (c.Kind) {
    case 'health': {
      if (c.Service) e.object = `${c.Service} on ${c.Node}`;
      e.to = c.Service ? ['services', c.Service] : ['nodes', c.Node];
      const check = ` (check "${c.CheckName || c.Check}")`;
      if (!c.Before && c.After === 'critical' && !c.Reason) break; // a new check is critical until it runs for the first time
      if (c.After === 'maintenance') {
        e.health = 'maintenance';
        e.text = `is in maintenance: ${c.Reason || 'no reason given'}`;
      } else if (c.After && c.After !== 'passing') {
        e.health = c.After as TimelineEntry['health'];
        e.text = `is ${c.After}${c.Reason ? `: ${summarizeOutput(c.Reason)}` : ''}${check}`;
      } else if (c.Before) {
        e.health = 'passing';
        e.text = c.Before === 'maintenance' ? 'is out of maintenance' : `recovered${check}`;
      }
      break;
    }
    case 'service':
      e.object = c.Service ?? '';
      e.to = ['services', e.object];
      e.text = `instance ${c.ServiceID} on ${c.Node} was ${c.After ? 'registered' : 'deregistered'}`;
      break;
    case 'member':
      e.to = ['nodes', c.Node];
      e.health = !c.After ? '' : !c.Before || c.After === 'alive' ? 'passing' : c.After === 'failed' ? 'critical' : 'warning';
      e.text = !c.Before ? `joined (${c.After})` : !c.After ? 'was removed' : c.After === 'failed' ? 'failed' : `changed from ${c.Before} to ${c.After}`;
      break;
    case 'leader':
      e.kind = 'raft';
      e.to = ['raft'];
      e.object = 'leader';
      e.health = 'warning';
      e.text = c.After ? `${c.Node} was elected` : `${c.Node} lost leadership`;
      break;
    case 'configuration':
      e.kind = 'raft';
      e.to = ['raft'];
      e.health = !c.Before ? 'passing' : !c.After ? 'warning' : '';
      e.text = !c.Before ? 'was added as a peer' : !c.After ? 'was removed as a peer' : `is now a ${c.After}`;
  }
  return e;
}

const severities = withoutPrototype<TimelineEntry['health']>({ ERROR: 'critical', WARN: 'warning' });

/** Shorter periods without a leader get no entry. */
const minLeaderlessMs = 1000;

/** Describes changes, omitting a loss of leadership if a new leader is elected immediately. */
export function entriesFromChanges(all: Change[]): TimelineEntry[] {
  const electionTimes = all.filter(c => c.Kind === 'leader' && c.After).map(c => Date.parse(c.Time));
  const isBriefGap = (c: Change) => c.Kind === 'leader' && !c.After && electionTimes.some(t => Math.abs(t - Date.parse(c.Time)) < minLeaderlessMs);
  return all.filter(c => !isBriefGap(c)).map(entryFromChange);
}

/** Parses a line of the agent's log: `2026-01-31T08:00:00.000Z [INFO]  agent.server: text`. */
export function entryFromLogLine(line: string, id: string, now: number): TimelineEntry {
  const m = /^(\S+) \[(\w+)\]\s+(?:([^\s:]+): )?(.*)$/s.exec(line);
  if (!m) return { id, time: now, health: '', kind: 'log', object: '', text: line };
  return { id, time: Date.parse(m[1]!) || now, health: severities[m[2]!] ?? '', kind: 'log', object: m[3] ?? '', text: m[4]! };
}

/** The maximum number of entries that a tab keeps. */
export const maxEntries = 5000;

/** Adds entries to a newest-first list, skipping duplicates. */
export function insertEntries(list: TimelineEntry[], more: TimelineEntry[]): TimelineEntry[] {
  const known = new Set(list.map(e => e.id));
  const fresh = more.filter(e => e.text && !known.has(e.id));
  if (fresh.length === 0) return list;
  return [...fresh, ...list].sort((a, b) => b.time - a.time).slice(0, maxEntries);
}
