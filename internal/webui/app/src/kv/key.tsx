// A key's page: its value, the editor, and the handling of concurrent writes.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { encodePath, get, put } from '../api/http.ts';
import { useTopic } from '../api/live.ts';
import { missingRuleSignal } from '../api/permissions.ts';
import { token } from '../api/session.ts';
import { agentNow } from '../api/store.ts';
import type { Uint } from '../api/types.ts';
import { OperationButtons, runOperation, useOperations, type Operation } from '../ui/operations.tsx';
import { confirmDialog } from '../ui/dialog.tsx';
import { useShortcuts } from '../ui/shortcuts.ts';
import { LoadNotice } from '../ui/notice.tsx';
import { navigate, route } from '../ui/router.ts';
import { copyToClipboard, showToast } from '../ui/toast.tsx';
import { escapeInvisible, formatDuration, PropertyList, TimeAgo } from '../ui/display.tsx';
import {
  copyGetCommand,
  deletePrefixValue,
  downloadFile,
  keyOperations,
  keyToEdit,
  keyURL,
  keyWritePermissions,
  pickFile,
  restoreKey,
} from './operations.tsx';
import { ConflictResolver } from './conflict.tsx';
import {
  isDraftModified,
  loadDraft,
  newDraft,
  rebaseDraft,
  storeDiscardedText,
  storeDraft,
  type Draft,
  type KeyState,
} from './drafts.ts';
import { EditorStatusBar, ValueEditor } from './editor.tsx';
import { checkSyntax, guessFormat, indentJSON, type Format } from './format.ts';
import { baseName, formatBytes, looksSecret, maxValueBytes, parentPrefix } from './keys.ts';
import { KeyHistory } from './history.tsx';
import { readKeys, saveKey, StaleIndexError, type Row } from './store.ts';
import {
  decodeBase64,
  decodeText,
  encodeText,
  formatHexDump,
  normalizeLineEndings,
  restoreLineEndings,
} from './text.ts';

const previewBytes = 64 * 1024; // longer values are truncated, because browsers lay out long texts slowly

interface Session {
  ID: string;
  Name: string;
  Node: string;
  Behavior: string;
}

export function KeyPage({ name, active }: { name: string; active: boolean }) {
  const dc = route.value.dc;
  const live = useTopic(`key:${name}`);
  const row = live.rows.value.get(name) as Row | undefined;
  const loaded = live.state.value.kind !== 'loading' || live.rows.value.size > 0;
  const denied = live.state.value.kind === 'refused';
  const value = useMemo(() => row && decodeBase64(row.Value), [row]);
  const now = useMemo((): KeyState => ({ exists: !!row, text: value ? decodeText(value) : null, flags: row?.Flags ?? 0, index: row?.ModifyIndex ?? 0 }), [row]);

  const [draft, setDraft] = useState<Draft | undefined>(() => loadDraft(dc, name));
  const [editing, setEditing] = useState(() => loadDraft(dc, name)?.base === null);
  const [merging, setMerging] = useState(false);
  const [saving, setSaving] = useState(false);
  const [masked, setMasked] = useState(() => looksSecret(name));
  const [chosenFormat, setFormat] = useState<Format | undefined>();
  const lastWritten = useRef<string | undefined>(undefined);
  const [savedIndex, setSavedIndex] = useState<Uint>(0); // kept briefly after a save, while the stream may lag behind
  const guessed = useMemo(() => guessFormat(name, draft?.text ?? now.text ?? ''), [name, now]);
  const format = chosenFormat ?? guessed;

  const rebased = draft && loaded && !denied && now.index >= savedIndex ? rebaseDraft(draft, now, lastWritten.current) : draft;
  const conflict = rebased === null;
  const current = rebased ?? draft;
  const unsaved = !!current && isDraftModified(current);
  const dirty = unsaved && !(current.base === null && current.text === ''); // an empty new key is no loss
  useEffect(() => {
    if (rebased && rebased !== draft) setDraft(rebased);
  }, [rebased?.index, rebased?.text]);
  usePersistedDraft(dc, name, dirty ? current : undefined);
  useEffect(() => {
    if (!dirty) return;
    const warnOnUnload = (e: Event) => e.preventDefault();
    addEventListener('beforeunload', warnOnUnload);
    return () => removeEventListener('beforeunload', warnOnUnload);
  }, [dirty]);

  const startEditing = async () => {
    if (!draft) setDraft(newDraft(now));
    setMasked(false);
    setEditing(true);
  };
  useEffect(() => {
    if (!loaded || keyToEdit.value !== name) return;
    keyToEdit.value = '';
    void runOperation({ action: 'edit', label: 'Edit', disabledReason, run: startEditing });
  }, [loaded, keyToEdit.value]);
  const page = useRef<HTMLElement>(null);
  useEffect(() => {
    if (!page.current?.contains(document.activeElement)) page.current?.focus({ preventScroll: true });
  }, [loaded]);
  const closeEditor = () => {
    setEditing(false);
    setMerging(false);
    if (!dirty) setDraft(undefined);
  };
  const discardDraft = () => {
    if (current && current.text) storeDiscardedText(dc, name, current.text);
    setDraft(undefined);
    setEditing(false);
    setMerging(false);
  };
  const saveDraft = async () => {
    if (!current || saving) return;
    if (conflict) return setMerging(true);
    if (!unsaved) return showToast('No changes to save');
    const raw = restoreLineEndings(current.text, current.base ?? ''), bytes = encodeText(raw);
    if (bytes.length > maxValueBytes) return showToast(`Not saved: the value is ${formatBytes(bytes.length - maxValueBytes)} over the ${formatBytes(maxValueBytes)} limit`, { failed: true });
    setSaving(true);
    lastWritten.current = raw;
    const before = value, flags = current.flags, expires = row?.Expires;
    try {
      const index = await saveKey(name, bytes, flags, current.index, expires);
      setSavedIndex(index);
      setTimeout(setSavedIndex, 2000, 0);
      const undo = before && index ? async () => void (await saveKey(name, before, flags, index, expires)) : undefined;
      showToast(`${escapeInvisible(name)} saved`, { undo });
      setDraft(d => d && { ...d, base: raw, index: index || d.index });
    } catch (e) {
      if (!(e instanceof StaleIndexError)) throw e;
      lastWritten.current = undefined;
      setMerging(true);
    } finally {
      setSaving(false);
    }
  };
  const resolveConflict = (text: string, what: 'theirs' | 'mine' | 'merged') => {
    if (what !== 'mine' && current) storeDiscardedText(dc, name, current.text);
    if (what === 'mine' && now.text !== null) storeDiscardedText(dc, name, normalizeLineEndings(now.text));
    setMerging(false);
    setDraft({ ...newDraft(now), text });
    if (what === 'merged') showToast('Changes merged. Review the result, then save');
  };
  const uploadFile = async () => {
    const file = await pickFile();
    if (!file) return;
    const bytes = new Uint8Array(await file.arrayBuffer());
    if (bytes.length > maxValueBytes) throw new Error(`${escapeInvisible(file.name)} is ${formatBytes(bytes.length - maxValueBytes)} over the ${formatBytes(maxValueBytes)} limit`);
    const index = await saveKey(name, bytes, now.flags, now.index, row?.Expires), before = value;
    setDraft(undefined);
    setEditing(false);
    showToast(`${escapeInvisible(file.name)} written to ${escapeInvisible(name)}`, { undo: before && index ? () => saveKey(name, before, now.flags, index, row?.Expires) : undefined });
  };

  const session = useSession(row?.Session);
  const breakLock = async () => {
    const s = session!;
    const deletes = s.Behavior === 'delete' ? 'deletes the keys it has locked' : 'releases all of its locks';
    const title = `Break the lock on ${escapeInvisible(name)}?`;
    const text = `This destroys session ${escapeInvisible(s.Name || s.ID)} on ${escapeInvisible(s.Node)} and ${deletes}. The lock holder might keep running until it notices that the lock is gone.`;
    if (await confirmDialog({ title, text, confirmLabel: 'Break lock', command: `ctl session destroy ${s.ID}` })) await put(encodePath`session/destroy/${s.ID}`);
  };

  const binary = !!value && now.text === null;
  const hidden = !row && missingRuleSignal([{ resource: 'key', name, access: 'read' }]).value !== '';
  const disabledReason = denied || hidden ? 'you do not have permission to read this key' : binary ? 'the value is binary' : '';
  const operations: Operation[] = editing
    ? [{ action: 'save', label: 'Save', permissions: keyWritePermissions(name), disabledReason: saving ? 'a save is in progress' : merging ? 'resolve the conflict first' : '', run: saveDraft }]
    : [{ action: 'edit', label: row || !loaded ? 'Edit' : 'Create', permissions: keyWritePermissions(name), disabledReason, run: startEditing }];
  const extraOperations: Operation[] = !row || editing ? [] : [
    { action: 'copy', label: 'Copy', disabledReason, run: () => copyToClipboard(now.text ?? '') },
    ...(name.endsWith('/') ? [{ action: 'delete', label: 'Delete', permissions: keyWritePermissions(name), run: () => deletePrefixValue(name) } as Operation] : keyOperations([name])),
    ...(session ? [{ action: 'unlock', label: 'Break lock…', permissions: [{ resource: 'session', name: session.Node, access: 'write' }], run: breakLock } as Operation] : []),
  ];
  useOperations(active ? [...operations, ...extraOperations, { action: 'copy-command', label: 'Copy command', run: () => copyGetCommand(name) }] : editing ? operations : []);
  useShortcuts(action => {
    if (action !== 'back' || !active) return false;
    if (editing) closeEditor();
    else void navigate(keyURL(parentPrefix(name)));
    return true;
  });

  if (!loaded) return <LoadNotice source={live} />;
  return (
    <article ref={page} class="key" aria-label={name} tabIndex={-1}>
      <header>
        <h1>{escapeInvisible(baseName(name))}</h1>
        <OperationButtons operations={[...operations, ...extraOperations]} />
        {editing && <button type="button" onClick={closeEditor}>{dirty ? 'Close editor' : 'Close'}<kbd>esc</kbd></button>}
        {editing && dirty && <button type="button" onClick={discardDraft}>Discard</button>}
      </header>
      <LoadNotice source={live} emptyText={editing ? undefined : `Key ${escapeInvisible(name)} not found.`} />
      {row && <KeyProperties row={row} value={value!} session={session} />}
      {!editing && dirty && (
        <p class="notice" role="status">
          You have an unsaved draft from <TimeAgo at={current!.at} />. <button type="button" onClick={() => void startEditing()}>Continue editing</button> <button type="button" onClick={discardDraft}>Discard</button>
        </p>
      )}
      {editing && conflict && !merging && (
        <p class="notice changed" role="alert">
          {now.exists ? 'Someone else changed this key while you were editing.' : 'This key was deleted while you were editing.'} <button type="button" onClick={() => setMerging(true)}>{now.text === null ? 'Resolve' : 'Compare'}</button>
        </p>
      )}
      {editing && merging && current ? (
        now.text !== null && conflict ? (
          <ConflictResolver key={`${now.index}`} base={normalizeLineEndings(current.base ?? '')} theirs={normalizeLineEndings(now.text)} mine={current.text} onResolve={resolveConflict} />
        ) : conflict ? (
          <p class="notice" role="alert">
            {now.exists ? 'The key now has a binary value.' : 'The key no longer exists.'}{' '}
            <button type="button" onClick={() => resolveConflict(current.text, 'mine')}>{now.exists ? 'Use mine' : 'Recreate key'}</button>{' '}
            <button type="button" onClick={discardDraft}>Discard mine</button>
          </p>
        ) : (
          <AwaitNewValue retrySave={saveDraft} stopWaiting={() => setMerging(false)} name={name} index={current.index} />
        )
      ) : editing && current ? (
        <ValueEditor name={name} text={current.text} raw={current.base} format={format} setFormat={setFormat} onSave={() => void saveDraft().catch((e: Error) => showToast(e.message, { failed: true }))}
          onEscape={closeEditor} onChange={text => setDraft({ ...current, text, at: agentNow() })} />
      ) : !row ? null : masked ? (
        <p class="notice">This value is hidden because the key name suggests that it is a secret. <button type="button" onClick={() => setMasked(false)}>Show value</button></p>
      ) : (
        <ValueViewer value={value!} text={now.text} format={format} setFormat={setFormat} />
      )}
      {(binary || (editing && current?.base === null && current.text === '')) && (
        <p class="buttons">
          {binary && <button type="button" onClick={() => downloadFile(baseName(name), value as Uint8Array<ArrayBuffer>)}>Download</button>}
          <button type="button" onClick={() => void uploadFile().catch((e: Error) => showToast(e.message, { failed: true }))}>Upload a file…</button>
        </p>
      )}
      {!denied && !merging && <KeyHistory name={name} index={now.index} value={value} masked={masked}
        onRestore={row || !loaded || editing ? undefined : () => void runOperation({ action: 'new', label: 'Restore', permissions: keyWritePermissions(name), run: () => restoreKey(name) })}
        onEdit={text => (setDraft({ ...(current ?? newDraft(now)), text }), void startEditing())} />}
    </article>
  );
}

/**
 * Stores the draft for a reload, shortly after the last keystroke and when the page is left. Signing out removes it.
 */
function usePersistedDraft(dc: string, name: string, draft: Draft | undefined): void {
  const latest = useRef(draft), secret = useRef(token.value), warned = useRef(false);
  latest.current = draft;
  const persist = () => {
    if (secret.current && !token.value) return;
    if (storeDraft(dc, name, latest.current) || warned.current) return;
    warned.current = true;
    showToast('Cannot store your draft because browser storage is full. Save your changes before reloading', { failed: true });
  };
  useEffect(() => {
    const timer = setTimeout(persist, 300);
    return () => clearTimeout(timer);
  }, [draft]);
  useEffect(() => {
    addEventListener('pagehide', persist);
    return () => {
      removeEventListener('pagehide', persist);
      persist();
    };
  }, []);
}

/** Shown after a check-and-set write was rejected, until the change stream delivers the new value. */
function AwaitNewValue({ retrySave, stopWaiting, name, index }: { retrySave(): Promise<void>; stopWaiting(): void; name: string; index: unknown }) {
  useEffect(() => {
    const timer = setTimeout(async () => {
      const [e] = await readKeys([name]).catch(() => []);
      if ((e?.index ?? 0) === index) (stopWaiting(), void retrySave());
    }, 1000);
    return () => clearTimeout(timer);
  }, [index]);
  return <p class="notice" role="status">The key has changed. Loading the new value…</p>;
}

/** Returns the session that holds the key's lock. */
function useSession(id: string | undefined): Session | undefined {
  const [session, set] = useState<Session>();
  useEffect(() => {
    set(undefined);
    if (!id) return;
    get<Session[]>(encodePath`session/info/${id}`).then(
      s => set(s[0]),
      () => {}, // without the permission to read sessions, only the ID is known
    );
  }, [id]);
  return session;
}

function KeyProperties({ row, value, session }: { row: Row; value: Uint8Array; session?: Session }) {
  return (
    <PropertyList items={[
      ['Size', decodeText(value) === null && formatBytes(value.length)],
      ['Modify index', String(row.ModifyIndex)],
      ['Create index', String(row.CreateIndex)],
      ['Flags', Number(row.Flags) !== 0 && String(row.Flags)],
      ['Locked by', row.Session && <>{session ? `${escapeInvisible(session.Name || session.ID)} on ${escapeInvisible(session.Node)}` : row.Session} (you can save without holding the lock)</>],
      ['Expires in', row.Expires && <time title={new Date(row.Expires).toISOString()}>{formatDuration(row.Expires - agentNow())}</time>],
    ]} />
  );
}

type DisplayMode = 'Text' | 'Indented' | 'Hex';

/** Shows a value read-only. */
function ValueViewer({ value, text, format, setFormat }: { value: Uint8Array; text: string | null; format: Format; setFormat(f: Format): void }) {
  const [requestedMode, setMode] = useState<DisplayMode>('Text');
  const [showAll, setShowAll] = useState(false);
  const mode = text === null ? 'Hex' : requestedMode === 'Indented' && format !== 'JSON' ? 'Text' : requestedMode;
  const modes: DisplayMode[] = text === null ? ['Hex'] : format === 'JSON' ? ['Text', 'Indented', 'Hex'] : ['Text', 'Hex'];
  useShortcuts(action => {
    if (action !== 'wide' || modes.length < 2) return false;
    setMode(modes[(modes.indexOf(mode) + 1) % modes.length]!);
    return true;
  });
  const shown = useMemo(() => {
    if (mode === 'Hex') return formatHexDump(value, 0, showAll ? value.length : Math.min(value.length, previewBytes / 4)).join('\n');
    const all = normalizeLineEndings(text!), out = mode === 'Indented' ? (indentJSON(all) ?? all) : all;
    return showAll ? out : out.slice(0, previewBytes);
  }, [value, mode, showAll]);
  const more = !showAll && value.length > (mode === 'Hex' ? previewBytes / 4 : previewBytes);
  const syntaxError = useMemo(() => (text !== null && text.length <= previewBytes ? checkSyntax(format, normalizeLineEndings(text)) : null), [text, format]);
  return (
    <div class="value">
      {modes.length > 1 && (
        <span class="buttons" role="group" aria-label="Display mode">
          {modes.map(f => <button type="button" key={f} aria-pressed={f === mode} onClick={() => setMode(f)}>{f}</button>)}
        </span>
      )}
      {value.length === 0 ? <p class="notice">The value is empty.</p> : <pre tabIndex={0} aria-label="Value">{escapeInvisible(shown)}</pre>}
      {more && <p class="notice">Preview truncated. The full value is {formatBytes(value.length)}. <button type="button" onClick={() => setShowAll(true)}>Show all</button></p>}
      {text !== null && value.length > 0 && <EditorStatusBar text={text} raw={text} format={format} setFormat={setFormat} syntaxError={syntaxError} />}
    </div>
  );
}
