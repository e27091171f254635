import { route } from './router.ts';

const templates: Record<string, string> = JSON.parse(globalThis.document?.querySelector<HTMLMetaElement>('meta[name=ctl-dashboards]')?.content || 'null') ?? {};

/**
 * Returns the URL of an object's external dashboard from ui_config.dashboard_url_templates, or '' without a template.
 * values replace placeholders such as {{Service.Name}}.
 */
export function externalDashboardURL(kind: string, values: Record<string, string>): string {
  const all: Record<string, string> = { Datacenter: route.value.dc, 'Service.Namespace': 'default', 'Service.Partition': 'default', ...values };
  const url = (templates[kind] ?? '').replace(/\{\{\s*([\w.]+)\s*\}\}/g, (_, name: string) => encodeURIComponent(all[name] ?? ''));
  return /^https?:\/\//i.test(url) ? url : '';
}
