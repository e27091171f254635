// One key: its value, the editor, and what to do if others write at the same time.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { get, path, put } from '../api/http.ts';
import { useTopic } from '../api/live.ts';
import { missing } from '../api/rights.ts';
import { token } from '../api/session.ts';
import { agentNow } from '../api/store.ts';
import type { Uint } from '../api/types.ts';
import { Buttons, perform, useActs, type Act } from '../ui/acts.tsx';
import { ask } from '../ui/dialog.tsx';
import { useKeys } from '../ui/keys.ts';
import { Notice } from '../ui/notice.tsx';
import { go, place } from '../ui/router.ts';
import { copy, say } from '../ui/toast.tsx';
import { Ago, Facts, plain, span } from '../ui/words.tsx';
import { actsOn, copyCommand, download, hrefOf, pick, removeValue, restore, toEdit, writes } from './acts.tsx';
import { Conflict } from './conflict.tsx';
import { begin, changed, draftOf, follow, keepDraft, setAside, type Draft, type Now } from './drafts.ts';
import { Editor, Status } from './editor.tsx';
import { check, guess, pretty, type Format } from './format.ts';
import { leaf, looksSecret, maxValueBytes, parent, size } from './keys.ts';
import { Past } from './past.tsx';
import { read, save, Stale, type Row } from './store.ts';
import { bytesOf, editable, encode, hexLines, restored, textOf } from './text.ts';

const partBytes = 64 * 1024; // longer values are shown in part, because browsers lay out long texts slowly

interface Session {
  ID: string;
  Name: string;
  Node: string;
  Behavior: string;
}

export function KeyPage({ name, active }: { name: string; active: boolean }) {
  const dc = place.value.dc;
  const live = useTopic(`key:${name}`);
  const row = live.rows.value.get(name) as Row | undefined;
  const known = live.state.value.kind !== 'loading' || live.rows.value.size > 0;
  const refused = live.state.value.kind === 'refused';
  const value = useMemo(() => row && bytesOf(row.Value), [row]);
  const now = useMemo((): Now => ({ exists: !!row, text: value ? textOf(value) : null, flags: row?.Flags ?? 0, index: row?.ModifyIndex ?? 0 }), [row]);

  const [draft, setDraft] = useState<Draft | undefined>(() => draftOf(dc, name));
  const [editing, setEditing] = useState(() => draftOf(dc, name)?.base === null);
  const [merging, setMerging] = useState(false);
  const [saving, setSaving] = useState(false);
  const [covered, setCovered] = useState(() => looksSecret(name));
  const [chosen, setFormat] = useState<Format | undefined>();
  const sent = useRef<string | undefined>(undefined);
  const [ahead, setAhead] = useState<Uint>(0); // the index of the last save, for a short time in which the stream may be older
  const guessed = useMemo(() => guess(name, draft?.text ?? now.text ?? ''), [name, now]);
  const format = chosen ?? guessed;

  const followed = draft && known && !refused && now.index >= ahead ? follow(draft, now, sent.current) : draft;
  const conflict = followed === null;
  const current = followed ?? draft;
  const unsaved = !!current && changed(current);
  const dirty = unsaved && !(current.base === null && current.text === ''); // an empty new key is no loss
  useEffect(() => {
    if (followed && followed !== draft) setDraft(followed);
  }, [followed?.index, followed?.text]);
  useStored(dc, name, dirty ? current : undefined);
  useEffect(() => {
    if (!dirty) return;
    const closing = (e: Event) => e.preventDefault();
    addEventListener('beforeunload', closing);
    return () => removeEventListener('beforeunload', closing);
  }, [dirty]);

  const edit = async () => {
    if (!draft) setDraft(begin(now));
    setCovered(false);
    setEditing(true);
  };
  useEffect(() => {
    if (!known || toEdit.value !== name) return;
    toEdit.value = '';
    void perform({ action: 'edit', label: 'Edit', blocked, run: edit });
  }, [known, toEdit.value]);
  const page = useRef<HTMLElement>(null);
  useEffect(() => {
    if (!page.current?.contains(document.activeElement)) page.current?.focus({ preventScroll: true });
  }, [known]);
  const leave = () => {
    setEditing(false);
    setMerging(false);
    if (!dirty) setDraft(undefined);
  };
  const discard = () => {
    if (current && current.text) setAside(dc, name, current.text);
    setDraft(undefined);
    setEditing(false);
    setMerging(false);
  };
  const store = async () => {
    if (!current || saving) return;
    if (conflict) return setMerging(true);
    if (!unsaved) return say('Nothing has changed');
    const raw = restored(current.text, current.base ?? ''), bytes = encode(raw);
    if (bytes.length > maxValueBytes) return say(`Not saved: the value is ${size(bytes.length - maxValueBytes)} longer than the limit of ${size(maxValueBytes)}`, { failed: true });
    setSaving(true);
    sent.current = raw;
    const before = value, flags = current.flags, expires = row?.Expires;
    try {
      const index = await save(name, bytes, flags, current.index, expires);
      setAhead(index);
      setTimeout(setAhead, 2000, 0);
      const undo = before && index ? async () => void (await save(name, before, flags, index, expires)) : undefined;
      say(`${plain(name)} saved`, { undo });
      setDraft(d => d && { ...d, base: raw, index: index || d.index });
    } catch (e) {
      if (!(e instanceof Stale)) throw e;
      sent.current = undefined;
      setMerging(true);
    } finally {
      setSaving(false);
    }
  };
  const choose = (text: string, what: 'theirs' | 'mine' | 'merged') => {
    if (what !== 'mine' && current) setAside(dc, name, current.text);
    if (what === 'mine' && now.text !== null) setAside(dc, name, editable(now.text));
    setMerging(false);
    setDraft({ ...begin(now), text });
    if (what === 'merged') say('Merged. Look at the text, then save it');
  };
  const upload = async () => {
    const file = await pick();
    if (!file) return;
    const bytes = new Uint8Array(await file.arrayBuffer());
    if (bytes.length > maxValueBytes) throw new Error(`${plain(file.name)} is ${size(bytes.length - maxValueBytes)} longer than the limit of ${size(maxValueBytes)}`);
    const index = await save(name, bytes, now.flags, now.index, row?.Expires), before = value;
    setDraft(undefined);
    setEditing(false);
    say(`${plain(file.name)} written to ${plain(name)}`, { undo: before && index ? () => save(name, before, now.flags, index, row?.Expires) : undefined });
  };

  const session = useSession(row?.Session);
  const unlock = async () => {
    const s = session!;
    const deletes = s.Behavior === 'delete' ? 'its locked keys are deleted' : 'its other locks are released, too';
    const title = `Break the lock of ${plain(name)}?`;
    const text = `This ends the session ${plain(s.Name || s.ID)} on ${plain(s.Node)}: ${deletes}. The holder may continue to work until it notices.`;
    if (await ask({ title, text, act: 'Break lock', command: `ctl session destroy ${s.ID}` })) await put(path`session/destroy/${s.ID}`);
  };

  const binary = !!value && now.text === null;
  const hidden = !row && missing([{ resource: 'key', name, access: 'read' }]).value !== '';
  const blocked = refused || hidden ? 'you may not read this key' : binary ? 'the value is not text' : '';
  const acts: Act[] = editing
    ? [{ action: 'save', label: 'Save', needs: writes(name), blocked: saving ? 'it is being saved' : merging ? 'choose a version first' : '', run: store }]
    : [{ action: 'edit', label: row || !known ? 'Edit' : 'Create', needs: writes(name), blocked, run: edit }];
  const more: Act[] = !row || editing ? [] : [
    { action: 'copy', label: 'Copy', blocked, run: () => copy(now.text ?? '') },
    ...(name.endsWith('/') ? [{ action: 'delete', label: 'Delete', needs: writes(name), run: () => removeValue(name) } as Act] : actsOn([name])),
    ...(session ? [{ action: 'unlock', label: 'Break lock…', needs: [{ resource: 'session', name: session.Node, access: 'write' }], run: unlock } as Act] : []),
  ];
  useActs(active ? [...acts, ...more, { action: 'copy-command', label: 'Copy command', run: () => copyCommand(name) }] : editing ? acts : []);
  useKeys(action => {
    if (action !== 'back' || !active) return false;
    if (editing) leave();
    else void go(hrefOf(parent(name)));
    return true;
  });

  if (!known) return <Notice of={live} />;
  return (
    <article ref={page} class="key" aria-label={name} tabIndex={-1}>
      <header>
        <h1>{plain(leaf(name))}</h1>
        <Buttons acts={[...acts, ...more]} />
        {editing && <button type="button" onClick={leave}>{dirty ? 'Close editor' : 'Close'}<kbd>esc</kbd></button>}
        {editing && dirty && <button type="button" onClick={discard}>Discard</button>}
      </header>
      <Notice of={live} none={editing ? undefined : `There is no key ${plain(name)}.`} />
      {row && <About row={row} value={value!} session={session} />}
      {!editing && dirty && (
        <p class="notice" role="status">
          You have an unsaved text from <Ago at={current!.at} />. <button type="button" onClick={() => void edit()}>Continue</button> <button type="button" onClick={discard}>Discard</button>
        </p>
      )}
      {editing && conflict && !merging && (
        <p class="notice changed" role="alert">
          {now.exists ? 'Another writer has changed this key since you began.' : 'The key was deleted since you began.'} <button type="button" onClick={() => setMerging(true)}>{now.text === null ? 'Decide' : 'Compare'}</button>
        </p>
      )}
      {editing && merging && current ? (
        now.text !== null && conflict ? (
          <Conflict key={`${now.index}`} base={editable(current.base ?? '')} theirs={editable(now.text)} mine={current.text} choose={choose} />
        ) : conflict ? (
          <p class="notice" role="alert">
            {now.exists ? 'The key now has a value that is not text.' : 'The key no longer exists.'}{' '}
            <button type="button" onClick={() => choose(current.text, 'mine')}>{now.exists ? 'Use mine' : 'Create it again'}</button>{' '}
            <button type="button" onClick={discard}>Discard mine</button>
          </p>
        ) : (
          <Waiting again={store} wait={() => setMerging(false)} name={name} index={current.index} />
        )
      ) : editing && current ? (
        <Editor name={name} text={current.text} raw={current.base} format={format} setFormat={setFormat} save={() => void store().catch((e: Error) => say(e.message, { failed: true }))}
          leave={leave} change={text => setDraft({ ...current, text, at: agentNow() })} />
      ) : !row ? null : covered ? (
        <p class="notice">The value is covered, because the name looks like that of a secret. <button type="button" onClick={() => setCovered(false)}>Show it</button></p>
      ) : (
        <Value value={value!} text={now.text} format={format} setFormat={setFormat} />
      )}
      {(binary || (editing && current?.base === null && current.text === '')) && (
        <p class="buttons">
          {binary && <button type="button" onClick={() => download(leaf(name), value as Uint8Array<ArrayBuffer>)}>Download</button>}
          <button type="button" onClick={() => void upload().catch((e: Error) => say(e.message, { failed: true }))}>Upload a file…</button>
        </p>
      )}
      {!refused && !merging && <Past name={name} index={now.index} value={value} covered={covered}
        restore={row || !known || editing ? undefined : () => void perform({ action: 'new', label: 'Restore', needs: writes(name), run: () => restore(name) })}
        use={text => (setDraft({ ...(current ?? begin(now)), text }), void edit())} />}
    </article>
  );
}

/** useStored keeps a copy of the draft for a reload, shortly after the last key and when the page is left. Signing out removes it. */
function useStored(dc: string, name: string, draft: Draft | undefined): void {
  const latest = useRef(draft), secret = useRef(token.value), warned = useRef(false);
  latest.current = draft;
  const store = () => {
    if (secret.current && !token.value) return;
    if (keepDraft(dc, name, latest.current) || warned.current) return;
    warned.current = true;
    say('The browser has no space for a copy of this text: save it before you reload', { failed: true });
  };
  useEffect(() => {
    const timer = setTimeout(store, 300);
    return () => clearTimeout(timer);
  }, [draft]);
  useEffect(() => {
    addEventListener('pagehide', store);
    return () => {
      removeEventListener('pagehide', store);
      store();
    };
  }, []);
}

/** Waiting is shown after a write was refused, until the change stream delivers the other value. */
function Waiting({ again, wait, name, index }: { again(): Promise<void>; wait(): void; name: string; index: unknown }) {
  useEffect(() => {
    const timer = setTimeout(async () => {
      const [e] = await read([name]).catch(() => []);
      if ((e?.index ?? 0) === index) (wait(), void again());
    }, 1000);
    return () => clearTimeout(timer);
  }, [index]);
  return <p class="notice" role="status">The key has changed. Reading the new value…</p>;
}

/** useSession returns the session that holds the lock of the key. */
function useSession(id: string | undefined): Session | undefined {
  const [session, set] = useState<Session>();
  useEffect(() => {
    set(undefined);
    if (!id) return;
    get<Session[]>(path`session/info/${id}`).then(
      s => set(s[0]),
      () => {}, // without the permission to read sessions, only the ID is known
    );
  }, [id]);
  return session;
}

function About({ row, value, session }: { row: Row; value: Uint8Array; session?: Session }) {
  return (
    <Facts of={[
      ['Size', textOf(value) === null && size(value.length)],
      ['Index', String(row.ModifyIndex)],
      ['Created', String(row.CreateIndex)],
      ['Flags', Number(row.Flags) !== 0 && String(row.Flags)],
      ['Locked by', row.Session && <>{session ? `${plain(session.Name || session.ID)} on ${plain(session.Node)}` : row.Session}; saving does not need the lock</>],
      ['Deleted in', row.Expires && <time title={new Date(row.Expires).toISOString()}>{span(row.Expires - agentNow())}</time>],
    ]} />
  );
}

type Form = 'Text' | 'Indented' | 'Hex';

/** Value shows a value without changing it. */
function Value({ value, text, format, setFormat }: { value: Uint8Array; text: string | null; format: Format; setFormat(f: Format): void }) {
  const [wanted, setForm] = useState<Form>('Text');
  const [whole, setWhole] = useState(false);
  const form = text === null ? 'Hex' : wanted === 'Indented' && format !== 'JSON' ? 'Text' : wanted;
  const forms: Form[] = text === null ? ['Hex'] : format === 'JSON' ? ['Text', 'Indented', 'Hex'] : ['Text', 'Hex'];
  useKeys(action => {
    if (action !== 'wide' || forms.length < 2) return false;
    setForm(forms[(forms.indexOf(form) + 1) % forms.length]!);
    return true;
  });
  const shown = useMemo(() => {
    if (form === 'Hex') return hexLines(value, 0, whole ? value.length : Math.min(value.length, partBytes / 4)).join('\n');
    const all = editable(text!), out = form === 'Indented' ? (pretty(all) ?? all) : all;
    return whole ? out : out.slice(0, partBytes);
  }, [value, form, whole]);
  const more = !whole && value.length > (form === 'Hex' ? partBytes / 4 : partBytes);
  const fault = useMemo(() => (text !== null && text.length <= partBytes ? check(format, editable(text)) : null), [text, format]);
  return (
    <div class="value">
      {forms.length > 1 && (
        <span class="buttons" role="group" aria-label="Display">
          {forms.map(f => <button type="button" key={f} aria-pressed={f === form} onClick={() => setForm(f)}>{f}</button>)}
        </span>
      )}
      {value.length === 0 ? <p class="notice">The value is empty.</p> : <pre tabIndex={0} aria-label="Value">{plain(shown)}</pre>}
      {more && <p class="notice">This is the beginning of {size(value.length)}. <button type="button" onClick={() => setWhole(true)}>Show all</button></p>}
      {text !== null && value.length > 0 && <Status text={text} raw={text} format={format} setFormat={setFormat} fault={fault} />}
    </div>
  );
}
