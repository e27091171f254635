// Consul's addresses of intentions, which are in alerts and bookmarks.
import { useEffect } from 'preact/hooks';
import { navigate, screenURL, withQuery } from '../../ui/router.ts';

/** Leads from intentions/default:web:default:billing to the question about the two services. The names follow those of their namespaces, and in some versions of partitions. */
export default function RedirectToIntentionCheck({ args: [id = ''] }: { args: string[] }) {
  const names = id.split(':');
  const half = names.length / 2;
  useEffect(
    () =>
      void navigate(withQuery(screenURL('intentions'), { from: names[half - 1] ?? '', to: names.at(-1)! === id ? '' : names.at(-1)! }), {
        replace: true,
      }),
    [id],
  );
  return null;
}

/** Leads from services/web/intentions, topology and routing to the calls of the service. */
export function RedirectToTopology({ args: [name = ''] }: { args: string[] }) {
  useEffect(() => void navigate(screenURL('services', name, 'calls'), { replace: true }), [name]);
  return null;
}
