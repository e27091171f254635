// Shared display components and formatters.
import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { agentNow } from '../api/store.ts';
import type { Check, Health } from '../api/types.ts';

const healthIcons: Record<Health, string> = { passing: '✓', warning: '!', critical: '✕', maintenance: '○' };

/** True while the cluster has no leader, so that no check result reaches the catalog. cluster/verdict.tsx sets it. */
export const healthIsStale = signal(false);

/**
 * Shows a health status as icon, label and color. A count replaces the label: <HealthBadge health="critical" count={3}
 * />.
 */
export function HealthBadge({ health, count, label = health, wrap }: { health: Health; count?: number; label?: string; wrap?: boolean }) {
  if (label === 'passing' && count === undefined && healthIsStale.value) return <span class="state" title="passing before the leader was lost"><i aria-hidden="true">?</i> stale</span>;
  return <span class={`state ${health}${wrap ? ' wrap' : ''}`} title={count === undefined ? undefined : health}><i aria-hidden="true">{healthIcons[health]}</i> {count ?? label}{count !== undefined && <span class="hidden"> {health}</span>}</span>;
}

/**
 * Shows text after a health icon, or after its blank space. Only the icon is colored: whole sentences would be
 * distracting.
 */
export const HealthText = ({ health, text }: { health: Health | ''; text: string }) => <span class="signed"><i aria-hidden="true" class={health}>{health && healthIcons[health]}</i>{escapeInvisible(text)}</span>;

const severityOrder: Health[] = ['passing', 'warning', 'critical', 'maintenance'];

/** Returns a health status's rank, worst last. Maintenance, which is intentional, outranks critical. */
export const healthSeverity = (h: Health): number => severityOrder.indexOf(h);

/** Returns a check's health. Maintenance mode is also a check. */
export function checkHealth(c: Pick<Check, 'CheckID' | 'Status'>): Health {
  if (c.Status === 'passing') return 'passing';
  if (c.CheckID === '_node_maintenance' || c.CheckID.startsWith('_service_maintenance:')) return 'maintenance';
  return c.Status === 'warning' ? 'warning' : 'critical';
}

/** Returns the worst health of the checks; passing if there are none. */
export const worstHealth = (checks: readonly Pick<Check, 'CheckID' | 'Status'>[] | null): Health =>
  (checks ?? []).map(checkHealth).reduce((a, b) => (healthSeverity(b) > healthSeverity(a) ? b : a), 'passing' as Health);

/**
 * Replaces invisible and bidirectional control characters with visible codes: ⟨U+202E⟩. Use it for every name, key and
 * value from the cluster outside of inputs.
 */
export const escapeInvisible = (text: string): string =>
  text.replace(invisibleOrEmoji, c => (c === '\n' || c === '\t' || emoji.test(c) ? c : `⟨U+${c.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}⟩`));

/** Emoji sequences contain invisible joiners, which must be kept. */
const emoji = /^\p{Extended_Pictographic}/u;
const invisibleOrEmoji = /\p{Extended_Pictographic}[\ufe0f\p{Emoji_Modifier}]?(\u200d\p{Extended_Pictographic}[\ufe0f\p{Emoji_Modifier}]?)*|[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\u2800]/gu;

/** Formats milliseconds as "12 s", "3 min", "2 h" or "5 d". */
export function formatDuration(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1000));
  return s < 100 ? `${s} s` : s < 6000 ? `${Math.round(s / 60)} min` : s < 172_800 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86_400)} d`;
}

/** The agent's time, updated once per second. */
const now = signal(agentNow());
if (globalThis.document) setInterval(() => document.hidden || (now.value = agentNow()), 1000);

/**
 * Shows a relative time by the agent's clock, and the exact time on hover and focus. An empty suffix leaves the
 * duration.
 */
export function TimeAgo({ at, suffix = ' ago' }: { at: number | string; suffix?: string }) {
  const ms = typeof at === 'number' ? at : Date.parse(at);
  if (Number.isNaN(ms)) return <>{escapeInvisible(String(at))}</>;
  const exact = new Date(ms).toISOString().replace('T', ' ').replace(/\.\d+Z$/, ' UTC');
  return <time dateTime={new Date(ms).toISOString()} title={exact}>{formatDuration(now.value - ms)}{suffix}</time>;
}

/**
 * Quotes a command-line argument if a shell would change it. Control characters are escaped, because a terminal
 * interprets them when the command is pasted, quoted or not.
 */
export function shellQuote(s: string): string {
  if (/^[\w@%+=:,./-]+$/.test(s)) return s;
  if (!/\p{Cc}/u.test(s)) return `'${s.replaceAll("'", `'\\''`)}'`;
  return `$'${s.replace(/[\\']/g, '\\$&').replace(/\p{Cc}/gu, c => (c < '\x80' ? '\\x' : '\\u00') + c.charCodeAt(0).toString(16).padStart(2, '0'))}'`;
}

/**
 * Formats the positional arguments of a `ctl` command. One that begins with "-" would otherwise be a flag, such as
 * -http-addr.
 */
export const formatPositionalArgs = (...names: string[]): string => [...(names.some(n => n.startsWith('-')) ? ['--'] : []), ...names.map(shellQuote)].join(' ');

/** Shows name-value pairs, omitting those without a value. */
export const PropertyList = ({ items }: { items: [name: string, value: ComponentChildren][] }) => (
  <dl class="facts">{items.map(([name, value]) => value !== undefined && value !== null && value !== '' && value !== false && <div key={name}><dt>{name}</dt><dd>{value}</dd></div>)}</dl>
);

/** Shows tags or other short labels. */
export const Tags = ({ tags }: { tags: string[] | null | undefined }) => <span class="tags">{(tags ?? []).map(t => <span key={t}>{escapeInvisible(t)}</span>)}</span>;
