// One configuration entry: a document that the servers check while it is typed.
import { useEffect, useRef, useState } from 'preact/hooks';
import { type Failure, post, put } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import type { Uint } from '../../api/types.ts';
import { documentOf, kinds, needsOf, newDocument, sameEntry, withLine, type Entry } from '../../config/entry.ts';
import { Conflict } from '../../kv/conflict.tsx';
import { check } from '../../kv/format.ts';
import { Buttons, useActs, type Act } from '../../ui/acts.tsx';
import { ask } from '../../ui/dialog.tsx';
import { Lines } from '../../ui/lines.tsx';
import { Notice } from '../../ui/notice.tsx';
import { go, guard, link, place } from '../../ui/router.ts';
import { storage, store } from '../../ui/storage.ts';
import { say } from '../../ui/toast.tsx';
import { Facts, plain } from '../../ui/words.tsx';
import { remove } from './config.tsx';

/** An unsaved document, with the version that it began with; index 0 is a new entry. */
interface Draft {
  text: string;
  base: string;
  index: Uint;
}

const nameOf = (kind: string, name: string) => `ctl-drafts ${JSON.stringify([place.peek().dc, kind, name])}`;

function stored(at: string): Draft | undefined {
  const text = storage('sessionStorage')?.getItem(at);
  if (!text) return undefined;
  const d = JSON.parse(text) as Draft;
  return { ...d, index: BigInt(d.index) };
}

function keep(at: string, d: Draft | undefined): void {
  store('sessionStorage', at, d && JSON.stringify({ ...d, index: String(d.index) }));
}

const pause = 300; // ms without a key after which the servers check the document

/** What is wrong with a document, or '': found here, or by the servers, which also know the other entries. */
async function faultOf(text: string, kind: string, name: string): Promise<string> {
  const fault = check('JSON', text);
  if (fault) return `Line ${fault.line}, column ${fault.column}: ${fault.text}`;
  try {
    sameEntry(text, kind, name);
    await post('ctl/config/check', text);
  } catch (e) {
    // Without this path, on servers of an older version, the write itself reports what is wrong.
    if ((e as Failure).status !== 404 && (e as Failure).status !== 0)
      return withLine((e as Error).message.replace(/^Request decoding failed: (1 error occurred:\s*\* )?/, ''), text);
  }
  return '';
}

/** What is wrong with the document as it is typed. */
function useCheck(text: string | undefined, kind: string, name: string): string {
  const [problem, set] = useState('');
  useEffect(() => {
    if (text === undefined) return set('');
    let current = true;
    const timer = setTimeout(async () => {
      const found = await faultOf(text, kind, name);
      if (current) set(found);
    }, pause);
    return () => (clearTimeout(timer), (current = false));
  }, [text, kind, name]);
  return problem;
}

export default function OneEntry({ args: [kind = '', name = ''] }: { args: string[] }) {
  const live = useQuery<Entry>(`config/${encodeURIComponent(kind)}`, e => e.Name.toLowerCase());
  const now = live.rows.value.get(name.toLowerCase());
  const known = live.state.value.kind === 'live' || !!now;
  const at = nameOf(kind, name);
  const [draft, setDraft] = useState<Draft | undefined>(() => stored(at));
  const [merging, setMerging] = useState(false);
  const current = now ? documentOf(now) : '';
  const unsaved = !!draft && draft.text !== draft.base;
  const change = (d: Draft | undefined) => (setDraft(d), keep(at, d));
  // A new entry is edited at once.
  useEffect(() => {
    if (known && !now && !draft && kinds[kind]) setDraft({ text: newDocument(kind, name), base: '', index: 0 });
  }, [known, !now]);
  const typed = unsaved && draft.text !== newDocument(kind, name);
  const latest = useRef(typed);
  latest.current = typed;
  useEffect(() => guard({
    hasUnsavedChanges: () => latest.current,
    confirmLeave: () => ask({ title: 'Leave this page?', text: `You would lose the changes of ${kind} ${plain(name)}.`, act: 'Leave' }),
  }), [kind, name]);
  const problem = useCheck(unsaved ? draft.text : undefined, kind, name);
  const changed = !!draft && BigInt(draft.index) !== BigInt(now?.ModifyIndex ?? 0) && draft.base !== current;

  const save = async () => {
    if (!draft || !unsaved) return;
    const fault = await faultOf(draft.text, kind, name);
    if (fault) throw new Error(fault);
    if (!(await put('config', draft.text, { query: { cas: String(draft.index) } }))) return setMerging(true);
    change(undefined);
    say('Entry written');
  };
  const edit: Act = {
    action: 'edit',
    label: 'Edit',
    needs: needsOf(kind, name),
    run: () => change({ text: current, base: current, index: now!.ModifyIndex }),
  };
  const close = useRef<HTMLButtonElement>(null);
  const discard = () => {
    change(undefined);
    setMerging(false);
    if (typed) say('Changes discarded', { undo: () => (keep(at, draft), now ? setDraft(draft) : go(link('config', kind, name))) });
    if (!now) void go(link('config'), { force: true });
  };
  const acts: Act[] = draft
    ? [{ action: 'save', label: 'Save', needs: needsOf(kind, name), blocked: merging ? 'choose a version first' : unsaved ? '' : 'nothing has changed', run: save }]
    : now && kinds[kind]
      ? [edit, { action: 'delete', label: 'Delete…', needs: needsOf(kind, name), run: () => remove(now, () => void go(link('config'))) }]
      : [];
  useActs(acts);
  return (
    <>
      <header class="title">
        <h1>
          {kind} {plain(name)}
        </h1>
        <span class="buttons">
          <Buttons acts={acts} />
          {draft && (
            <button type="button" ref={close} onClick={discard}>
              {typed ? 'Discard' : 'Close'}
            </button>
          )}
        </span>
      </header>
      <Notice of={live} />
      {known && !now && !kinds[kind] && (
        <p class="notice">
          There is no such entry. <a href={link('config')}>All entries</a>
        </p>
      )}
      {kinds[kind] && (
        <p class="quiet">
          {kinds[kind].use[0]!.toUpperCase() + kinds[kind].use.slice(1)}
          {!now && known && '. It does not exist yet'}.
        </p>
      )}
      {changed && !merging && (
        <p class="note warning" role="status">
          Somebody else has changed this entry since you began. Yours is not lost.{' '}
          <button type="button" onClick={() => setMerging(true)}>
            Compare
          </button>
        </p>
      )}
      {draft && merging ? (
        <Conflict
          base={draft.base}
          theirs={current}
          mine={draft.text}
          choose={text => (change({ text, base: current, index: now?.ModifyIndex ?? 0 }), setMerging(false))}
        />
      ) : draft ? (
        <>
          <Lines label={`${kind} ${name}`} text={draft.text} change={text => change({ ...draft, text })}
            leave={() => (typed ? close.current!.focus() : discard())} />
          <p class="problem" role="status">
            {plain(problem)}
          </p>
        </>
      ) : (
        now && <pre class="text">{plain(current)}</pre>
      )}
      {now && (
        <Facts
          of={[
            ['Index', String(now.ModifyIndex)],
            ['Created at index', String(now.CreateIndex)],
          ]}
        />
      )}
    </>
  );
}
