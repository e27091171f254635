// A configuration entry's screen: a document that the servers validate while the user types.
import { useEffect, useRef, useState } from 'preact/hooks';
import { post, put, type APIError } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import type { Uint } from '../../api/types.ts';
import {
  addLineNumber,
  assertSameEntry,
  entryKinds,
  entryWritePermissions,
  formatEntry,
  newEntryDocument,
  type ConfigEntry,
} from '../../config/entry.ts';
import { ConflictResolver } from '../../kv/conflict.tsx';
import { checkSyntax } from '../../kv/format.ts';
import { OperationButtons, useOperations, type Operation } from '../../ui/operations.tsx';
import { confirmDialog } from '../../ui/dialog.tsx';
import { CodeEditor } from '../../ui/codeeditor.tsx';
import { LoadNotice } from '../../ui/notice.tsx';
import { addNavigationGuard, navigate, route, screenURL } from '../../ui/router.ts';
import { getStorage, setStorageItem } from '../../ui/storage.ts';
import { showToast } from '../../ui/toast.tsx';
import { escapeInvisible, PropertyList } from '../../ui/display.tsx';
import { deleteEntry } from './config.tsx';

/** An unsaved document, with the version that it is based on; index 0 is a new entry. */
interface Draft {
  text: string;
  base: string;
  index: Uint;
}

const draftStorageKey = (kind: string, name: string) => `ctl-drafts ${JSON.stringify([route.peek().dc, kind, name])}`;

function loadDraft(storageKey: string): Draft | undefined {
  const text = getStorage('sessionStorage')?.getItem(storageKey);
  if (!text) return undefined;
  const d = JSON.parse(text) as Draft;
  return { ...d, index: BigInt(d.index) };
}

function storeDraft(storageKey: string, d: Draft | undefined): void {
  setStorageItem('sessionStorage', storageKey, d && JSON.stringify({ ...d, index: String(d.index) }));
}

const validateDelayMs = 300; // idle time after which the servers validate the document

/**
 * Returns a document's validation error, or ''. It checks locally first, then on the servers, which know the other
 * entries.
 */
async function validateEntry(text: string, kind: string, name: string): Promise<string> {
  const error = checkSyntax('JSON', text);
  if (error) return `Line ${error.line}, column ${error.column}: ${error.text}`;
  try {
    assertSameEntry(text, kind, name);
    await post('ctl/config/check', text);
  } catch (e) {
    // Older servers lack this endpoint; the write itself then reports the error.
    if ((e as APIError).status !== 404 && (e as APIError).status !== 0)
      return addLineNumber((e as Error).message.replace(/^Request decoding failed: (1 error occurred:\s*\* )?/, ''), text);
  }
  return '';
}

/** Validates the document while the user types. */
function useEntryValidation(text: string | undefined, kind: string, name: string): string {
  const [problem, set] = useState('');
  useEffect(() => {
    if (text === undefined) return set('');
    let current = true;
    const timer = setTimeout(async () => {
      const found = await validateEntry(text, kind, name);
      if (current) set(found);
    }, validateDelayMs);
    return () => (clearTimeout(timer), (current = false));
  }, [text, kind, name]);
  return problem;
}

export default function ConfigEntryScreen({ args: [kind = '', name = ''] }: { args: string[] }) {
  const live = useQuery<ConfigEntry>(`config/${encodeURIComponent(kind)}`, e => e.Name.toLowerCase());
  const entry = live.rows.value.get(name.toLowerCase());
  const loaded = live.state.value.kind === 'live' || !!entry;
  const storageKey = draftStorageKey(kind, name);
  const [draft, setDraft] = useState<Draft | undefined>(() => loadDraft(storageKey));
  const [merging, setMerging] = useState(false);
  const current = entry ? formatEntry(entry) : '';
  const unsaved = !!draft && draft.text !== draft.base;
  const updateDraft = (d: Draft | undefined) => (setDraft(d), storeDraft(storageKey, d));
  // A new entry opens in the editor immediately.
  useEffect(() => {
    if (loaded && !entry && !draft && entryKinds[kind]) setDraft({ text: newEntryDocument(kind, name), base: '', index: 0 });
  }, [loaded, !entry]);
  const typed = unsaved && draft.text !== newEntryDocument(kind, name);
  const latest = useRef(typed);
  latest.current = typed;
  useEffect(() => addNavigationGuard({
    hasUnsavedChanges: () => latest.current,
    confirmLeave: () => confirmDialog({ title: 'Leave this page?', text: `Your unsaved changes to ${kind} ${escapeInvisible(name)} will be lost.`, confirmLabel: 'Leave' }),
  }), [kind, name]);
  const problem = useEntryValidation(unsaved ? draft.text : undefined, kind, name);
  const changed = !!draft && BigInt(draft.index) !== BigInt(entry?.ModifyIndex ?? 0) && draft.base !== current;

  const saveEntry = async () => {
    if (!draft || !unsaved) return;
    const error = await validateEntry(draft.text, kind, name);
    if (error) throw new Error(error);
    if (!(await put('config', draft.text, { query: { cas: String(draft.index) } }))) return setMerging(true);
    updateDraft(undefined);
    showToast('Config entry saved');
  };
  const edit: Operation = {
    action: 'edit',
    label: 'Edit',
    permissions: entryWritePermissions(kind, name),
    run: () => updateDraft({ text: current, base: current, index: entry!.ModifyIndex }),
  };
  const close = useRef<HTMLButtonElement>(null);
  const discardDraft = () => {
    updateDraft(undefined);
    setMerging(false);
    if (typed) showToast('Changes discarded', { undo: () => (storeDraft(storageKey, draft), entry ? setDraft(draft) : navigate(screenURL('config', kind, name))) });
    if (!entry) void navigate(screenURL('config'), { force: true });
  };
  const operations: Operation[] = draft
    ? [{ action: 'save', label: 'Save', permissions: entryWritePermissions(kind, name), disabledReason: merging ? 'resolve the conflict first' : unsaved ? '' : 'no changes to save', run: saveEntry }]
    : entry && entryKinds[kind]
      ? [edit, { action: 'delete', label: 'Delete…', permissions: entryWritePermissions(kind, name), run: () => deleteEntry(entry, () => void navigate(screenURL('config'))) }]
      : [];
  useOperations(operations);
  return (
    <>
      <header class="title">
        <h1>
          {kind} {escapeInvisible(name)}
        </h1>
        <span class="buttons">
          <OperationButtons operations={operations} />
          {draft && (
            <button type="button" ref={close} onClick={discardDraft}>
              {typed ? 'Discard' : 'Close'}
            </button>
          )}
        </span>
      </header>
      <LoadNotice source={live} />
      {loaded && !entry && !entryKinds[kind] && (
        <p class="notice">
          Config entry not found. <a href={screenURL('config')}>View all config entries</a>
        </p>
      )}
      {entryKinds[kind] && (
        <p class="quiet">
          {entryKinds[kind].purpose[0]!.toUpperCase() + entryKinds[kind].purpose.slice(1)}
          {!entry && loaded && '. This entry does not exist yet'}.
        </p>
      )}
      {changed && !merging && (
        <p class="note warning" role="status">
          Someone else changed this entry while you were editing. Your draft has been kept.{' '}
          <button type="button" onClick={() => setMerging(true)}>
            Compare
          </button>
        </p>
      )}
      {draft && merging ? (
        <ConflictResolver
          base={draft.base}
          theirs={current}
          mine={draft.text}
          onResolve={text => (updateDraft({ text, base: current, index: entry?.ModifyIndex ?? 0 }), setMerging(false))}
        />
      ) : draft ? (
        <>
          <CodeEditor label={`${kind} ${name}`} text={draft.text} onChange={text => updateDraft({ ...draft, text })}
            onEscape={() => (typed ? close.current!.focus() : discardDraft())} />
          <p class="problem" role="status">
            {escapeInvisible(problem)}
          </p>
        </>
      ) : (
        entry && <pre class="text">{escapeInvisible(current)}</pre>
      )}
      {entry && (
        <PropertyList
          items={[
            ['Modify index', String(entry.ModifyIndex)],
            ['Create index', String(entry.CreateIndex)],
          ]}
        />
      )}
    </>
  );
}
