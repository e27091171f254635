// Redirects for Consul's intention URLs, which appear in alerts and bookmarks.
import { useEffect } from 'preact/hooks';
import { navigate, screenURL, withQuery } from '../../ui/router.ts';

/**
 * Redirects intentions/default:web:default:billing to the intention check for the two services. Each name follows its
 * namespace and, in some versions, its partition.
 */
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

/** Redirects services/web/intentions, topology and routing to the service's topology screen. */
export function RedirectToTopology({ args: [name = ''] }: { args: string[] }) {
  useEffect(() => void navigate(screenURL('services', name, 'calls'), { replace: true }), [name]);
  return null;
}
