// Tab navigation between related screens.
import { route } from './router.ts';

/** Renders links to related screens and marks the current one, or its closest parent. */
export function Tabs({ label, tabs }: { label: string; tabs: [title: string, href: string][] }) {
  void route.value;
  const here = location.origin + location.pathname;
  const activeHref = tabs
    .map(([, href]) => href)
    .filter(href => here === href || here.startsWith(`${href}/`))
    .sort((a, b) => b.length - a.length)[0];
  return (
    <div role="navigation" aria-label={label} class="tabs">
      {tabs.map(([title, href]) => (
        <a key={href} href={href} aria-current={href === activeHref ? 'page' : undefined}>
          {title}
        </a>
      ))}
    </div>
  );
}
