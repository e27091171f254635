// A key's history: previous versions, and this tab's unsaved texts.
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { Uint } from '../api/types.ts';
import { route } from '../ui/router.ts';
import { TimeAgo } from '../ui/display.tsx';
import { ValueDiff } from './operations.tsx';
import { loadDiscardedTexts } from './drafts.ts';
import { fetchVersions, type Version } from './store.ts';
import { decodeBase64, decodeText, encodeText } from './text.ts';

interface Props {
  name: string;
  /** The current index and value. The list is fetched again when they change. */
  index: Uint;
  value: Uint8Array | undefined;
  masked: boolean;
  /** Restores the last value of a deleted key. */
  onRestore?(): void;
  /** Opens the editor with a text. */
  onEdit(text: string): void;
}

interface Item {
  id: string;
  at: number;
  title: string;
  before?: Uint8Array;
  value?: Uint8Array;
}

export function KeyHistory({ name, index, value, masked, onRestore, onEdit }: Props) {
  const [versions, setVersions] = useState<Version[]>([]);
  useEffect(() => {
    const stop = new AbortController();
    fetchVersions(name, stop.signal).then(setVersions, () => {}); // without the permission to read the value, the page shows that
    return () => stop.abort();
  }, [name, index]);
  const items = useMemo(() => {
    const saved = versions.map((v, i): Item => {
      const older = versions[i + 1];
      return {
        id: `${v.ModifyIndex}`,
        at: v.Time ? Date.parse(v.Time) : 0,
        title: v.Deleted ? 'deleted' : !older ? 'oldest retained version' : older.Deleted ? 'recreated' : i === 0 ? 'current version' : 'changed',
        before: older && !older.Deleted ? decodeBase64(older.Value) : undefined,
        value: v.Deleted ? undefined : decodeBase64(v.Value),
      };
    });
    const discarded = loadDiscardedTexts(route.value.dc, name).map((a): Item => ({ id: `own ${a.at}`, at: a.at, title: 'your unsaved draft', before: value, value: encodeText(a.text) }));
    return [...discarded, ...saved];
  }, [versions, value]);
  if (items.length < 2 && !items.some(i => i.id.startsWith('own'))) return null;
  return (
    <section class="past" aria-label="History">
      <h2>History</h2>
      {onRestore && versions.some(v => !v.Deleted) && <p class="notice">This key was deleted. <button type="button" onClick={onRestore}>Restore</button></p>}
      {items.map((item, i) => {
        const text = item.value && decodeText(item.value);
        return (
          <details key={item.id}>
            <summary>{item.at > 0 ? <TimeAgo at={item.at} /> : `index ${item.id}`} <span>{item.title}</span></summary>
            {item.value && <ValueDiff before={item.before} after={item.value} masked={masked} />}
            {i > 0 && typeof text === 'string' && <button type="button" onClick={() => onEdit(text)}>Edit this version</button>}
          </details>
        );
      })}
    </section>
  );
}
