// Checks with their output in full.
import { useState } from 'preact/hooks';
import type { Check } from '../api/types.ts';
import { link } from '../ui/router.ts';
import { healthOf, plain, State } from '../ui/words.tsx';
import { copy } from '../ui/toast.tsx';
import { plural } from './text.ts';

/** The number of checks that are shown at first. */
const firstChecks = 50;

/** Checks with their output; that of failing ones is open. of is the service that the page is about. */
export function Checks({ all, of = '', none }: { all: Check[]; of?: string; none: string }) {
  const [more, setMore] = useState(false);
  if (all.length === 0) return <p class="notice">{none}</p>;
  return (
    <div class="checks">
      {(more ? all : all.slice(0, firstChecks)).map(c => <Output key={c.CheckID} of={c} known={of} />)}
      {!more && all.length > firstChecks && <button type="button" onClick={() => setMore(true)}>Show {plural(all.length - firstChecks, 'more check')}</button>}
    </div>
  );
}

function Output({ of: c, known }: { of: Check; known: string }) {
  const health = healthOf(c), text = c.Output || c.Notes, service = c.ServiceName === known ? '' : c.ServiceName;
  return (
    <details open={health === 'critical' || health === 'warning'}>
      <summary class="cut">
        <State of={health} />
        <span class={service ? '' : 'both'}>{plain(c.Name || c.CheckID)}</span>
        {service && <span>{plain(service)}</span>}
        <small>{plain([c.Type, c.Interval && c.Interval !== '0s' && `every ${c.Interval}`].filter(Boolean).join(' '))}</small>
      </summary>
      {text && <pre tabIndex={0}>{plain(text)}</pre>}
      <p>
        {text ? <button type="button" onClick={() => void copy(text)}>Copy</button> : <span>No output.</span>}
        <span>Check <code>{plain(c.CheckID)}</code></span>
        {service && <span>Service <a href={link('services', service)}>{plain(service)}</a></span>}
        {c.Notes && c.Output && <span>{plain(c.Notes)}</span>}
      </p>
    </details>
  );
}
