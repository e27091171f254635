// Shows a service and its sidecar proxies as one row.
import type { ServiceRow } from '../api/types.ts';

/** A service with the service of its sidecar proxies, if there is one. */
export interface MeshService extends ServiceRow {
  proxy?: ServiceRow;
}

/** The last folded row of each service. */
const foldedRows = new WeakMap<ServiceRow, MeshService>();

/**
 * Folds each proxy's row into its destination's. A proxy keeps its row if the destination has no row or has another
 * proxy. A folded row keeps its identity until one of its two rows changes.
 */
export function foldProxies(rows: ReadonlyMap<string, ServiceRow>): ReadonlyMap<string, MeshService> {
  let folded: Map<string, MeshService> | undefined;
  for (const [key, proxy] of rows) {
    const to = proxy.ProxyFor?.toLowerCase() ?? '', service: MeshService | undefined = (folded ?? rows).get(to);
    if (!service || service.proxy || service.ProxyFor) continue;
    folded ??= new Map(rows);
    if (foldedRows.get(service)?.proxy !== proxy) foldedRows.set(service, { ...service, proxy });
    folded.set(to, foldedRows.get(service)!).delete(key);
  }
  return folded ?? rows;
}

/**
 * Reports whether the proxies are less healthy than the instances. Each instance in maintenance accounts for one
 * critical proxy.
 */
export function isProxyLessHealthy({ proxy: p, Critical, Warning, Maintenance = 0 }: MeshService): boolean {
  if (!p || Critical > Maintenance) return false;
  const critical = p.Critical - (p.Maintenance ?? 0);
  return critical > Maintenance || (p.Warning > 0 && critical === 0 && Warning === 0);
}
