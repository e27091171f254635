// The settings screen: preferences, stored data and worker errors.
import { useEffect, useState } from 'preact/hooks';
import { get } from '../api/http.ts';
import { signOut } from '../api/session.ts';
import { agentName, workerErrors } from '../api/store.ts';
import { confirmDialog } from '../ui/dialog.tsx';
import { setSingleKeyShortcuts, singleKeyShortcuts } from '../ui/shortcuts.ts';
import { preferences, setPreference } from '../ui/appearance.ts';
import { localDC } from '../ui/router.ts';
import { getStorage } from '../ui/storage.ts';
import { escapeInvisible, PropertyList } from '../ui/display.tsx';

/** Lists everything that this page has stored in the browser: names and sizes, never values. */
function listStoredItems(): { name: string; size: number; where: string }[] {
  const itemsIn = (s: Storage | undefined, where: string) => Object.keys(s ?? {}).filter(k => k.startsWith('ctl')).map(name => ({ name, size: s!.getItem(name)!.length, where }));
  return [...itemsIn(getStorage('localStorage'), 'shared by all tabs until cleared'), ...itemsIn(getStorage('sessionStorage'), 'kept until this tab is closed')];
}

async function clearStoredData(): Promise<void> {
  const all = listStoredItems();
  if (!await confirmDialog({
    title: 'Clear stored data?', text: 'This signs you out, restores the default settings and deletes this tab’s unsaved drafts. Cluster data is not affected.',
    list: all.map(s => s.name), confirmLabel: 'Clear data',
  })) return;
  signOut();
  for (const s of [getStorage('localStorage'), getStorage('sessionStorage')]) for (const key of Object.keys(s ?? {})) if (key.startsWith('ctl')) s!.removeItem(key);
  location.reload();
}

export default function Settings() {
  const [version, setVersion] = useState('');
  useEffect(() => void get<{ CtlVersion: string }>('agent/version').then(v => setVersion(v.CtlVersion), () => {}), []);
  const all = listStoredItems();
  return (
    <>
      <h1>Settings</h1>
      {Object.entries(preferences).map(([name, c]) => (
        <fieldset key={name}>
          <legend>{c.title}</legend>
          {c.values.map(([value, text]) => <label key={value}><input type="radio" name={name} checked={c.current.value === value} onChange={() => setPreference(name, value)} /> {text}</label>)}
        </fieldset>
      ))}
      <fieldset>
        <legend>Keyboard shortcuts</legend>
        <label><input type="checkbox" checked={singleKeyShortcuts.value} onChange={e => setSingleKeyShortcuts(e.currentTarget.checked)} /> Enable single-key shortcuts, such as <kbd>3</kbd> for Services. Turn this off if you use speech input.</label>
      </fieldset>
      <h2>Stored in this browser</h2>
      {all.length === 0 ? <p class="notice">No stored data.</p> : <>
        <ul>{all.map(s => <li key={s.where + s.name}><code>{escapeInvisible(s.name)}</code> {s.size} characters, {s.where}</li>)}</ul>
        <button type="button" onClick={() => void clearStoredData()}>Clear data…</button>
      </>}
      <h2>Agent</h2>
      <PropertyList items={[['Name', escapeInvisible(agentName.value)], ['Datacenter', escapeInvisible(localDC)], ['Version', escapeInvisible(version)]]} />
      {workerErrors.value.length > 0 && <>
        <h2>Web UI errors</h2>
        <pre tabIndex={0}>{workerErrors.value.join('\n')}</pre>
      </>}
    </>
  );
}
