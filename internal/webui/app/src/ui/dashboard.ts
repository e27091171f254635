import { route } from './router.ts';

const templates: Record<string, string> = JSON.parse(globalThis.document?.querySelector<HTMLMetaElement>('meta[name=ctl-dashboards]')?.content || 'null') ?? {};

/**
 * The address of another program's page about an object, by the template in ui_config.dashboard_url_templates; '' without one.
 * Values replace {{Service.Name}} and the like.
 */
export function externalDashboardURL(kind: string, values: Record<string, string>): string {
  const all: Record<string, string> = { Datacenter: route.value.dc, 'Service.Namespace': 'default', 'Service.Partition': 'default', ...values };
  const url = (templates[kind] ?? '').replace(/\{\{\s*([\w.]+)\s*\}\}/g, (_, name: string) => encodeURIComponent(all[name] ?? ''));
  return /^https?:\/\//i.test(url) ? url : '';
}
