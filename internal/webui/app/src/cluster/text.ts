/** "1 node", "3 nodes". */
export const pluralize = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`;

/** Formats a short duration: "0.42 ms", "3.1 ms", "120 ms", "12 s"; '' if it is unknown. */
export function formatLatency(ms: number | undefined): string {
  if (ms === undefined || ms < 0) return '';
  if (ms < 0.01) return '< 0.01 ms';
  return ms < 1 ? `${ms.toFixed(2)} ms` : ms < 10 ? `${ms.toFixed(1)} ms` : ms < 10_000 ? `${Math.round(ms)} ms` : `${Math.round(ms / 1000)} s`;
}

const msPerUnit: Record<string, number> = { ns: 1e-6, µs: 1e-3, us: 1e-3, ms: 1, s: 1e3, m: 6e4, h: 3.6e6 };

/** Parses a Go duration such as "1m2.5s" into milliseconds; undefined if it is invalid. */
export function parseDurationMs(duration: string): number | undefined {
  const parts = [...duration.matchAll(/([\d.]+)(ns|µs|us|ms|s|m|h)/g)];
  return parts.length === 0 ? undefined : (duration.startsWith('-') ? -1 : 1) * parts.reduce((sum, [, n, unit]) => sum + Number(n) * msPerUnit[unit!]!, 0);
}

/** Formats metadata as sorted "key=value" pairs, omitting empty values. */
export const formatMetadata = (meta: Record<string, string> | null | undefined): string =>
  Object.entries(meta ?? {}).filter(([, v]) => v).map(([k, v]) => `${k}=${v}`).sort().join(' ');
