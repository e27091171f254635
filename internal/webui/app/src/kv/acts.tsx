// Acts on keys and prefixes: create, rename, copy, delete, export, import, compare. Those that change keys can be undone.
import { signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import { del, path } from '../api/http.ts';
import { missing, refusal, type Need } from '../api/rights.ts';
import { perform as act, type Act } from '../ui/acts.tsx';
import { ask, dialog, type Question } from '../ui/dialog.tsx';
import { go, link, place, withQuery } from '../ui/router.ts';
import { copy, say } from '../ui/toast.tsx';
import { Ago, arg, args, plain } from '../ui/words.tsx';
import { Command } from '../ui/commandline.tsx';
import { compared } from './diff.ts';
import { keepDraft } from './drafts.ts';
import { firstOf, looksSecret, nameFault, parent, plural, size } from './keys.ts';
import { deletePlan, exportText, importPlan, inverse, maxOps, moveFault, movePlan, parseExport, type Entry, type Op, type Plan } from './plan.ts';
import { below, deleted, names, read, versions, write, type Deletion } from './store.ts';
import { bytesOf, editable, textOf } from './text.ts';

/** most is the maximum number of keys that are read for one act. For more, ctl kv is better, because it shows its progress. */
const most = 5000;

/** hrefOf returns the address of a key or prefix. Browsers resolve "." and ".." in paths, so these two are parameters. */
export function hrefOf(key: string): string {
  if (key === '') return link('kv');
  if (key === '.' || key === '..') return withQuery(link('kv'), { key });
  return key.endsWith('/') ? link('kv', key) : link('kv', key, 'edit');
}

/** hrefOfValue returns the address of the value of a key whose name ends with a slash, like that of a prefix. */
export const hrefOfValue = (key: string): string => withQuery(link('kv'), { key });

/** writes is the permission to write a key, or all keys with a prefix. */
export const writes = (key: string): Need[] => [{ resource: 'key', name: key, access: 'write' }];

/** all returns a key, or all keys with a prefix. */
async function all(key: string): Promise<Entry[]> {
  if (!key.endsWith('/')) return read([key]);
  const n = (await names(key)).length;
  if (n > most) throw new Error(`${plain(key)} contains ${plural(n, 'key')}, more than the limit of ${plural(most, 'key')}: use ctl kv`);
  return below(key);
}

/** perform executes a plan and offers to undo it. `before` are the affected keys as they were. */
export async function perform(groups: readonly Op[][], before: readonly Entry[], done: string, undone = 'Undone'): Promise<void> {
  const after = await write(groups);
  say(done, {
    undo: async () => {
      await write(inverse(groups, before, after));
      say(undone);
    },
  });
}

/** inParts warns that a change is not applied as a whole. */
const inParts = (groups: readonly Op[][]) =>
  groups.reduce((n, g) => n + g.length, 0) > maxOps ? 'These are too many for one transaction: it stops at the first key that has changed, and the keys before it stay changed.' : '';

/** nameDialog asks for the name of a key or prefix. If it will be written, the token must permit that. */
function nameDialog(title: string, hint: string, initial: string, act: string, fault: (name: string) => string, written = true): Promise<string | undefined> {
  return dialog<string>(title, close => <NameForm {...{ hint, initial, act, fault, written, close }} />);
}

interface NameProps {
  hint: string;
  initial: string;
  act: string;
  fault(name: string): string;
  written: boolean;
  close(name?: string): void;
}

function NameForm({ hint, initial, act, fault, written, close }: NameProps) {
  const [name, setName] = useState(initial);
  const [tried, setTried] = useState(false);
  const own = fault(name), rule = !own && written ? missing(writes(name)).value : '';
  const problem = own || (rule && `Your token may not write this key. It lacks ${plain(rule)}`);
  const submit = (e: Event) => {
    e.preventDefault();
    setTried(true);
    if (!problem) close(name);
  };
  return (
    <form onSubmit={submit}>
      <label>
        {hint}
        <input value={name} autoFocus autocomplete="off" spellcheck={false} aria-invalid={tried && !!problem} onInput={e => setName(e.currentTarget.value)} />
      </label>
      <p class="fault" role="status">{tried || name !== initial ? problem : ''}</p>
      <footer>
        <button type="button" onClick={() => close()}>Cancel</button>
        <button type="submit" class="main">{act}</button>
      </footer>
    </form>
  );
}

/** create asks for a name and opens the editor. */
export async function create(at: string): Promise<void> {
  const name = await nameDialog('New key', 'Name; a slash begins a level', at, 'Write value', name => nameFault(name) || (name.endsWith('/') ? 'Add a name after the slash.' : ''));
  if (name === undefined) return;
  const [existing] = await read([name]);
  if (existing) say(`${plain(name)} exists already`);
  else keepDraft(place.value.dc, name, { text: '', base: null, flags: 0, index: 0, at: Date.now() });
  await go(hrefOf(name));
}

/** move renames or copies a key, or all keys with a prefix. */
export async function move(from: string, rename: boolean): Promise<void> {
  const verb = rename ? 'Rename' : 'Copy';
  const to = await nameDialog(`${verb} ${plain(from)}`, rename ? 'New name' : 'Name of the copy', from, verb, name => moveFault(from, name));
  if (to === undefined) return;
  const [entries, there] = await Promise.all([all(from), all(to)]);
  if (entries.length === 0) throw new Error(`${plain(from)} no longer exists`);
  const p = movePlan(entries, from, to, there, rename);
  if (p.groups.length === 0) return say(`${plain(to)} has the same values already`);
  const command = `ctl kv ${rename ? 'mv' : 'cp'}${from.endsWith('/') ? ' -recurse' : ''}${p.overwritten.length > 0 || p.locked.length > 0 ? ' -force' : ''} ${args(from, to)}`;
  const question = { title: `${verb} ${plain(from)} to ${plain(to)}?`, act: verb, command, undoable: true };
  if ((entries.length > 1 || p.overwritten.length > 0 || p.locked.length > 0) && !(await confirm(question, p, entries.map(e => e.key)))) return;
  await perform(p.groups, [...entries, ...there], `${plain(from)} ${rename ? 'renamed' : 'copied'} to ${plain(to)}`);
  if (rename) await go(hrefOf(to), { replace: true });
}

/** confirm shows the effects of a plan. */
function confirm(question: Omit<Question, 'text' | 'list'>, p: Plan, keys: string[]): Promise<boolean> {
  const old = p.overwritten.map(e => e.key);
  return ask({
    ...question,
    text: (
      <>
        {plural(keys.length, 'key')}.
        {old.length > 0 && <> <b>{plural(old.length, 'existing key')} overwritten:</b> {plain(firstOf(old))}.</>}
        {p.same.length > 0 && ` ${plural(p.same.length, 'key')} with the same value already.`}
        {p.locked.length > 0 && ` The locks of ${plural(p.locked.length, 'key')} are lost.`} {inParts(p.groups)}
      </>
    ),
    list: keys.map(plain),
  });
}

/** remove deletes keys and prefixes. A single key is deleted at once, because it can be restored. */
export async function remove(targets: string[]): Promise<void> {
  // Keys below a prefix that is deleted, too, are not counted twice.
  const roots = targets.filter(t => !targets.some(p => p !== t && p.endsWith('/') && t.startsWith(p)));
  const listed = await Promise.all(roots.map(async t => (t.endsWith('/') ? names(t) : [t])));
  const count = listed.reduce((n, l) => n + l.length, 0);
  const title = roots.length === 1 ? (roots[0]!.endsWith('/') ? `all keys below ${plain(roots[0]!)}` : plain(roots[0]!)) : `${plural(roots.length, 'selected item')}`;
  const command = roots.map(t => `ctl kv delete ${t.endsWith('/') ? '-recurse ' : ''}${args(t)}`).join(' && ');
  if (count > most) {
    const text = `${plural(count, 'key')} are too many to be restored: this cannot be undone.`;
    if (!(await ask({ title: `Delete ${title}?`, text, list: listed.flat().slice(0, 1000).map(plain), command, act: 'Delete', typed: roots[0] }))) return;
    for (const t of roots) await del(path`kv/${t}`, { query: { recurse: t.endsWith('/') } });
    return say(`${plural(count, 'key')} deleted`);
  }
  const entries = (await Promise.all(roots.map(all))).flat();
  if (entries.length === 0) throw new Error(`${title} no longer exists`);
  const p = deletePlan(entries);
  const keys = entries.map(e => e.key);
  if (roots.length > 1 || roots[0]!.endsWith('/') || p.locked.length > 0) {
    if (!(await confirm({ title: `Delete ${title}?`, act: 'Delete', command }, p, keys))) return;
  }
  await perform(p.groups, entries, keys.length === 1 ? `${plain(keys[0]!)} deleted` : `${plural(keys.length, 'key')} deleted`, 'Restored');
  const open = place.value.path.slice(1).join('/').replace(/\/edit$/, '');
  if (keys.includes(open)) await go(hrefOf(parent(open)), { replace: true });
}

/** restore writes the last value of a deleted key again. */
export async function restore(key: string): Promise<void> {
  const last = (await versions(key)).find(v => !v.Deleted);
  if (!last) throw new Error(`The servers no longer keep a value of ${plain(key)}`);
  await perform([[{ verb: 'cas', key, value: bytesOf(last.Value), flags: last.Flags, index: 0 }]], [], `${plain(key)} restored`);
}

/** showDeleted lists the keys below a prefix that were deleted, so that they can be restored. */
export async function showDeleted(prefix: string): Promise<void> {
  const all = await deleted(prefix);
  await dialog<void>(prefix ? `Deleted keys below ${plain(prefix)}` : 'Deleted keys', close => <DeletedKeys all={all} close={() => close()} />);
}

function DeletedKeys({ all, close }: { all: Deletion[]; close(): void }) {
  const [back, setBack] = useState<readonly string[]>([]);
  return (
    <>
      {all.length === 0 && <p>There are none. The servers keep the last values of deleted keys for a while.</p>}
      <ul class="deleted">
        {all.map(d => (
          <li key={d.Key}>
            <a href={hrefOf(d.Key)} onClick={close}>{plain(d.Key)}</a> <span class="faint">{d.Time ? <Ago at={Date.parse(d.Time)} /> : `index ${d.ModifyIndex}`}</span>
            {back.includes(d.Key) ? <span>restored</span> : (
              <button type="button" onClick={() => void act({ action: 'new', label: 'Restore', needs: writes(d.Key), run: async () => (await restore(d.Key), setBack(b => [...b, d.Key])) })}>Restore</button>
            )}
          </li>
        ))}
      </ul>
      <footer><button type="button" class="main" autoFocus onClick={close}>Close</button></footer>
    </>
  );
}

/** removeValue deletes a key whose name ends with a slash, and not the keys below it. */
export async function removeValue(key: string): Promise<void> {
  const entries = await read([key]);
  if (entries.length === 0) throw new Error(`${plain(key)} no longer has a value`);
  await perform(deletePlan(entries).groups, entries, `The value of ${plain(key)} deleted`, 'Restored');
  await go(hrefOf(key), { replace: true });
}

/** download saves a file with the browser. */
export function download(name: string, content: BlobPart, type = 'application/octet-stream'): void {
  const a = document.createElement('a');
  a.href = URL.createObjectURL(new Blob([content], { type }));
  a.download = name;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 10_000);
}

/** pick lets the user select a file. It returns undefined if there is none. */
export function pick(accept = ''): Promise<File | undefined> {
  return new Promise(done => {
    const input = document.createElement('input');
    input.type = 'file';
    input.accept = accept;
    input.onchange = () => done(input.files?.[0]);
    input.oncancel = () => done(undefined);
    input.click();
  });
}

async function save(targets: string[]): Promise<void> {
  const entries = (await Promise.all(targets.map(all))).flat();
  const name = targets.length === 1 ? targets[0]!.replace(/^\/+|\/+$/g, '').replaceAll('/', '-') : 'keys';
  download(`${name || 'keys'}.json`, exportText(entries), 'application/json');
  say(`${plural(entries.length, 'key')} exported`);
}

/** importKeys writes the keys of a file, after showing which ones will change. */
export async function importKeys(): Promise<void> {
  const file = await pick('.json,application/json');
  if (!file) return;
  let keys;
  try {
    keys = parseExport(await file.text());
  } catch (e) {
    throw new Error(`${plain(file.name)}: ${(e as Error).message}. Nothing was written.`);
  }
  if (keys.length > most) throw new Error(`${plain(file.name)} contains ${plural(keys.length, 'key')}, more than the limit of ${plural(most, 'key')}: use ctl kv import`);
  const existing = await read(keys.map(k => k.key));
  const p = importPlan(keys, existing);
  if (p.groups.length === 0) return say(`Nothing to do: ${plural(keys.length, 'key')} of ${plain(file.name)} exist with the same values`);
  const written = p.groups.flat().map(o => o.key);
  const rule = await refusal(written.flatMap(writes));
  if (rule) throw new Error(`Nothing was written. Your token lacks ${rule}`);
  const question = { title: `Import ${plain(file.name)}?`, act: 'Import', command: `ctl kv import ${arg(`@${file.name}`)}`, undoable: true };
  if (await confirm(question, p, written)) await perform(p.groups, existing, `${plural(written.length, 'key')} imported`);
}

/** compare shows the lines in which the values of two keys or prefixes differ. */
export async function compare(a: string, b?: string): Promise<void> {
  const other = b ?? (await nameDialog(`Compare ${plain(a)} with`, 'Name', a, 'Compare', name => (name === a ? 'Enter another name.' : nameFault(name)), false));
  if (other === undefined) return;
  const [here, there] = await Promise.all([all(a), all(other)]);
  const pairs = new Map<string, [Entry?, Entry?]>();
  for (const e of here) pairs.set(e.key.slice(a.length), [e]);
  for (const e of there) pairs.set(e.key.slice(other.length), [pairs.get(e.key.slice(other.length))?.[0], e]);
  const differing = [...pairs].filter(([, [x, y]]) => !x || !y || x.flags !== y.flags || movePlan([x], x.key, y.key, [y], false).same.length === 0);
  if (differing.length === 0) return say(`No difference: ${plural(pairs.size, 'key')}`);
  await dialog<void>(`${plain(a)} and ${plain(other)}`, close => (
    <>
      <p>{differing.length} of {plural(pairs.size, 'key')} differ. − is {plain(a)}, + is {plain(other)}.</p>
      <div class="diffs" tabIndex={0}>
        {differing.sort().map(([name, [x, y]]) => (
          <section key={name}>
            {name && <h3>{plain(name)}</h3>}
            {!x ? <p>only in {plain(other)}</p> : !y ? <p>only in {plain(a)}</p> : x.flags !== y.flags && <p>flags {String(x.flags)} and {String(y.flags)}</p>}
            <Difference before={x?.value} after={y?.value} covered={looksSecret((x ?? y)!.key)} />
          </section>
        ))}
      </div>
      <Command text={`ctl kv diff -values ${args(a, other)}`} />
      <footer><button type="button" class="main" onClick={() => close()} autoFocus>Close</button></footer>
    </>
  ));
}

/** Difference shows the lines in which two values differ. */
export function Difference({ before, after, covered }: { before?: Uint8Array; after?: Uint8Array; covered?: boolean }) {
  const none = new Uint8Array();
  const a = textOf(before ?? none), b = textOf(after ?? none);
  if (covered) return <p class="faint">The values are covered, because they look like secrets.</p>;
  if (a === null || b === null) return <p class="faint">{size(before?.length ?? 0)} → {size(after?.length ?? 0)}, not text</p>;
  const split = (s: string) => (s === '' ? [] : editable(s).split('\n'));
  const lines = compared(split(a), split(b));
  if (lines.length === 0) return <p class="faint">the same text</p>;
  return (
    <pre class="diff" tabIndex={0} aria-label="Difference">
      {lines.map((l, i) => l.mark === '…'
        ? <i key={i}>… {l.hidden} equal lines{'\n'}</i>
        : l.mark === ' ' ? `  ${l.text}\n` : l.mark === '-' ? <del key={i}>− {l.text}{'\n'}</del> : <ins key={i}>+ {l.text}{'\n'}</ins>)}
    </pre>
  );
}

/** toEdit is the key whose page opens the editor as soon as its value is known. */
export const toEdit = signal('');

/** actsOn returns the acts for keys and prefixes, as the dashboard offers them. */
export function actsOn(targets: string[]): Act[] {
  const [key] = targets;
  const one = targets.length === 1;
  const needs = targets.flatMap(writes);
  const acts: Act[] = [];
  if (one) {
    acts.push(
      { action: 'rename', label: 'Rename…', needs, run: () => move(key!, true) },
      { action: 'copy-to', label: 'Copy to…', run: () => move(key!, false) },
    );
  }
  if (targets.length <= 2) acts.push({ action: 'compare', label: one ? 'Compare…' : 'Compare', run: () => compare(key!, targets[1]) });
  acts.push(
    { action: 'export', label: 'Export', run: () => save(targets) },
    { action: 'delete', label: one && !key!.endsWith('/') ? 'Delete' : 'Delete…', needs, run: () => remove(targets) },
  );
  return acts;
}

/** copyCommand copies the command that reads a key or prefix. */
export const copyCommand = (key: string) => copy(key.endsWith('/') ? `ctl kv get -recurse ${args(key)}` : `ctl kv get ${args(key)}`);

