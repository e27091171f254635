// Shows a service and its sidecar proxies as one row.
import type { ServiceRow } from '../api/types.ts';

/** A service with the service of its sidecar proxies, if there is one. */
export interface MeshService extends ServiceRow {
  proxy?: ServiceRow;
}

/** Moves the row of each proxy into that of its destination. A proxy keeps its row if its destination has no row, or another proxy. */
export function foldProxies(rows: ReadonlyMap<string, ServiceRow>): ReadonlyMap<string, MeshService> {
  let folded: Map<string, MeshService> | undefined;
  for (const [key, proxy] of rows) {
    const to = proxy.ProxyFor?.toLowerCase() ?? '', service: MeshService | undefined = (folded ?? rows).get(to);
    if (!service || service.proxy || service.ProxyFor) continue;
    folded ??= new Map(rows);
    folded.set(to, { ...service, proxy }).delete(key);
  }
  return folded ?? rows;
}

/** Reports whether the proxies are in a worse state than the instances. Instances in maintenance explain as many critical proxies. */
export function isProxyLessHealthy({ proxy: p, Critical, Warning, Maintenance = 0 }: MeshService): boolean {
  if (!p || Critical > Maintenance) return false;
  const critical = p.Critical - (p.Maintenance ?? 0);
  return critical > Maintenance || (p.Warning > 0 && critical === 0 && Warning === 0);
}
