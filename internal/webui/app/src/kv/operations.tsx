// Operations on keys and prefixes: create, rename, copy, delete, export, import, compare. Writes can be undone.
import { signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import { del, encodePath } from '../api/http.ts';
import { fetchMissingRule, missingRuleSignal, type Permission } from '../api/permissions.ts';
import { runOperation, type Operation } from '../ui/operations.tsx';
import { confirmDialog, showDialog, type ConfirmOptions } from '../ui/dialog.tsx';
import { navigate, route, screenURL, withQuery } from '../ui/router.ts';
import { copyToClipboard, showToast } from '../ui/toast.tsx';
import { escapeInvisible, formatPositionalArgs, shellQuote, TimeAgo } from '../ui/display.tsx';
import { CopyableCommand } from '../ui/commandline.tsx';
import { unifiedDiff } from './diff.ts';
import { storeDraft } from './drafts.ts';
import { formatBytes, looksSecret, parentPrefix, pluralize, summarizeKeys, validateKeyName } from './keys.ts';
import {
  formatExport,
  invertOps,
  maxTxnOps,
  parseExport,
  planDelete,
  planImport,
  planMove,
  validateMove,
  type KVEntry,
  type Op,
  type Plan,
} from './plan.ts';
import {
  applyOps,
  fetchDeletedKeys,
  fetchVersions,
  listKeyNames,
  readKeys,
  readPrefix,
  type Deletion,
} from './store.ts';
import { decodeBase64, decodeText, normalizeLineEndings } from './text.ts';

/** For more keys ctl kv is better, because it shows progress. */
const maxKeysPerOperation = 5000;

/** Returns the URL of a key or prefix. Browsers resolve "." and ".." in paths, so these go in a query parameter. */
export function keyURL(key: string): string {
  if (key === '') return screenURL('kv');
  if (key === '.' || key === '..') return withQuery(screenURL('kv'), { key });
  return key.endsWith('/') ? screenURL('kv', key) : screenURL('kv', key, 'edit');
}

/** Returns the URL of a key whose name ends with a slash, like a prefix. */
export const prefixValueURL = (key: string): string => withQuery(screenURL('kv'), { key });

/** Returns the permission to write a key, or all keys with a prefix. */
export const keyWritePermissions = (key: string): Permission[] => [{ resource: 'key', name: key, access: 'write' }];

/** Reads a key, or all keys with a prefix. */
async function readKeyOrPrefix(key: string): Promise<KVEntry[]> {
  if (!key.endsWith('/')) return readKeys([key]);
  const n = (await listKeyNames(key)).length;
  if (n > maxKeysPerOperation) throw new Error(`${escapeInvisible(key)} contains ${pluralize(n, 'key')}, but the web UI can handle at most ${pluralize(maxKeysPerOperation, 'key')}. Use ctl kv instead.`);
  return readPrefix(key);
}

/** Applies a plan and offers to undo it. `before` holds the affected keys' previous state. */
export async function applyWithUndo(groups: readonly Op[][], before: readonly KVEntry[], doneMessage: string, undoneMessage = 'Undone'): Promise<void> {
  const after = await applyOps(groups);
  showToast(doneMessage, {
    undo: async () => {
      await applyOps(invertOps(groups, before, after));
      showToast(undoneMessage);
    },
  });
}

/** Returns a warning if a change does not fit in one transaction. */
const nonAtomicWarning = (groups: readonly Op[][]) =>
  groups.reduce((n, g) => n + g.length, 0) > maxTxnOps ? 'This change is too large for one transaction. If someone else modifies one of these keys, the operation stops there and earlier writes are not rolled back.' : '';

/** Prompts for the name of a key or prefix. With needsWrite, the token must be allowed to write it. */
function promptForName(title: string, hint: string, initial: string, submitLabel: string, validate: (name: string) => string, needsWrite = true): Promise<string | undefined> {
  return showDialog<string>(title, close => <NameForm {...{ hint, initial, submitLabel, validate, needsWrite, close }} />);
}

interface NameProps {
  hint: string;
  initial: string;
  submitLabel: string;
  validate(name: string): string;
  needsWrite: boolean;
  close(name?: string): void;
}

function NameForm({ hint, initial, submitLabel, validate, needsWrite, close }: NameProps) {
  const [name, setName] = useState(initial);
  const [tried, setTried] = useState(false);
  const nameError = validate(name), rule = !nameError && needsWrite ? missingRuleSignal(keyWritePermissions(name)).value : '';
  const problem = nameError || (rule && `You do not have permission to write this key. Required rule: ${escapeInvisible(rule)}`);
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
        <button type="submit" class="main">{submitLabel}</button>
      </footer>
    </form>
  );
}

/** Prompts for a name and opens the editor. */
export async function createKey(prefix: string): Promise<void> {
  const name = await promptForName('New key', 'Key name (use / to create folders)', prefix, 'Continue', name => validateKeyName(name) || (name.endsWith('/') ? 'Add a name after the slash.' : ''));
  if (name === undefined) return;
  const [existing] = await readKeys([name]);
  if (existing) showToast(`${escapeInvisible(name)} already exists`);
  else storeDraft(route.value.dc, name, { text: '', base: null, flags: 0, index: 0, at: Date.now() });
  await navigate(keyURL(name));
}

/** Renames or copies a key, or all keys with a prefix. */
export async function renameOrCopy(from: string, rename: boolean): Promise<void> {
  const verb = rename ? 'Rename' : 'Copy';
  const to = await promptForName(`${verb} ${escapeInvisible(from)}`, rename ? 'New name' : 'Destination', from, verb, name => validateMove(from, name));
  if (to === undefined) return;
  const [entries, targetEntries] = await Promise.all([readKeyOrPrefix(from), readKeyOrPrefix(to)]);
  if (entries.length === 0) throw new Error(`${escapeInvisible(from)} no longer exists`);
  const p = planMove(entries, from, to, targetEntries, rename);
  if (p.groups.length === 0) return showToast(`${escapeInvisible(to)} already has the same values`);
  const command = `ctl kv ${rename ? 'mv' : 'cp'}${from.endsWith('/') ? ' -recurse' : ''}${p.overwritten.length > 0 || p.locked.length > 0 ? ' -force' : ''} ${formatPositionalArgs(from, to)}`;
  const options = { title: `${verb} ${escapeInvisible(from)} to ${escapeInvisible(to)}?`, confirmLabel: verb, command, undoable: true };
  if ((entries.length > 1 || p.overwritten.length > 0 || p.locked.length > 0) && !(await confirmPlan(options, p, entries.map(e => e.key)))) return;
  await applyWithUndo(p.groups, [...entries, ...targetEntries], `${escapeInvisible(from)} ${rename ? 'renamed' : 'copied'} to ${escapeInvisible(to)}`);
  if (rename) await navigate(keyURL(to), { replace: true });
}

/** Shows a plan's effects and prompts for confirmation. */
function confirmPlan(options: Omit<ConfirmOptions, 'text' | 'list'>, p: Plan, keys: string[]): Promise<boolean> {
  const old = p.overwritten.map(e => e.key);
  return confirmDialog({
    ...options,
    text: (
      <>
        This affects {pluralize(keys.length, 'key')}.
        {old.length > 0 && <> <b>{pluralize(old.length, 'existing key')} will be overwritten:</b> {escapeInvisible(summarizeKeys(old))}.</>}
        {p.unchanged.length > 0 && ` ${pluralize(p.unchanged.length, 'key')} already up to date.`}
        {p.locked.length > 0 && ` ${pluralize(p.locked.length, 'lock')} will be lost.`} {nonAtomicWarning(p.groups)}
      </>
    ),
    list: keys.map(escapeInvisible),
  });
}

/** Deletes keys and prefixes. A single key needs no confirmation, because it can be restored. */
export async function deleteKeys(targets: string[]): Promise<void> {
  // Do not count keys twice if their prefix is also deleted.
  const roots = targets.filter(t => !targets.some(p => p !== t && p.endsWith('/') && t.startsWith(p)));
  const listed = await Promise.all(roots.map(async t => (t.endsWith('/') ? listKeyNames(t) : [t])));
  const count = listed.reduce((n, l) => n + l.length, 0);
  const title = roots.length === 1 ? (roots[0]!.endsWith('/') ? `all keys under ${escapeInvisible(roots[0]!)}` : escapeInvisible(roots[0]!)) : `${pluralize(roots.length, 'selected item')}`;
  const command = roots.map(t => `ctl kv delete ${t.endsWith('/') ? '-recurse ' : ''}${formatPositionalArgs(t)}`).join(' && ');
  if (count > maxKeysPerOperation) {
    const text = `This deletes ${pluralize(count, 'key')}, too many to restore. You cannot undo this.`;
    if (!(await confirmDialog({ title: `Delete ${title}?`, text, list: listed.flat().slice(0, 1000).map(escapeInvisible), command, confirmLabel: 'Delete', typeToConfirm: roots[0] }))) return;
    for (const t of roots) await del(encodePath`kv/${t}`, { query: { recurse: t.endsWith('/') } });
    return showToast(`${pluralize(count, 'key')} deleted`);
  }
  const entries = (await Promise.all(roots.map(readKeyOrPrefix))).flat();
  if (entries.length === 0) throw new Error(`${title} no longer exists`);
  const p = planDelete(entries);
  const keys = entries.map(e => e.key);
  if (roots.length > 1 || roots[0]!.endsWith('/') || p.locked.length > 0) {
    if (!(await confirmPlan({ title: `Delete ${title}?`, confirmLabel: 'Delete', command }, p, keys))) return;
  }
  await applyWithUndo(p.groups, entries, keys.length === 1 ? `${escapeInvisible(keys[0]!)} deleted` : `${pluralize(keys.length, 'key')} deleted`, 'Restored');
  const open = route.value.path.slice(1).join('/').replace(/\/edit$/, '');
  if (keys.includes(open)) await navigate(keyURL(parentPrefix(open)), { replace: true });
}

/** Rewrites the last value of a deleted key. */
export async function restoreKey(key: string): Promise<void> {
  const last = (await fetchVersions(key)).find(v => !v.Deleted);
  if (!last) throw new Error(`Cannot restore ${escapeInvisible(key)}: its previous versions are no longer retained`);
  await applyWithUndo([[{ verb: 'cas', key, value: decodeBase64(last.Value), flags: last.Flags, index: 0 }]], [], `${escapeInvisible(key)} restored`);
}

/** Lists the deleted keys under a prefix, so that they can be restored. */
export async function showDeletedKeys(prefix: string): Promise<void> {
  const all = await fetchDeletedKeys(prefix);
  await showDialog<void>(prefix ? `Deleted keys under ${escapeInvisible(prefix)}` : 'Deleted keys', close => <DeletedKeys deletions={all} close={() => close()} />);
}

function DeletedKeys({ deletions, close }: { deletions: Deletion[]; close(): void }) {
  const [restored, setRestored] = useState<readonly string[]>([]);
  return (
    <>
      {deletions.length === 0 && <p>No recently deleted keys. The servers retain deleted keys for a limited time.</p>}
      <ul class="deleted">
        {deletions.map(d => (
          <li key={d.Key}>
            <a href={keyURL(d.Key)} onClick={close}>{escapeInvisible(d.Key)}</a> <span class="faint">{d.Time ? <TimeAgo at={Date.parse(d.Time)} /> : `index ${d.ModifyIndex}`}</span>
            {restored.includes(d.Key) ? <span>restored</span> : (
              <button type="button" onClick={() => void runOperation({ action: 'new', label: 'Restore', permissions: keyWritePermissions(d.Key), run: async () => (await restoreKey(d.Key), setRestored(b => [...b, d.Key])) })}>Restore</button>
            )}
          </li>
        ))}
      </ul>
      <footer><button type="button" class="main" autoFocus onClick={close}>Close</button></footer>
    </>
  );
}

/** Deletes a key whose name ends with a slash, but not the keys under it. */
export async function deletePrefixValue(key: string): Promise<void> {
  const entries = await readKeys([key]);
  if (entries.length === 0) throw new Error(`${escapeInvisible(key)} no longer has a value`);
  await applyWithUndo(planDelete(entries).groups, entries, `Deleted the value of ${escapeInvisible(key)}`, 'Restored');
  await navigate(keyURL(key), { replace: true });
}

/** Saves content as a browser download. */
export function downloadFile(name: string, content: BlobPart, type = 'application/octet-stream'): void {
  const a = document.createElement('a');
  a.href = URL.createObjectURL(new Blob([content], { type }));
  a.download = name;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 10_000);
}

/** Opens the file picker. Resolves to undefined if the user cancels. */
export function pickFile(accept = ''): Promise<File | undefined> {
  return new Promise(done => {
    const input = document.createElement('input');
    input.type = 'file';
    input.accept = accept;
    input.onchange = () => done(input.files?.[0]);
    input.oncancel = () => done(undefined);
    input.click();
  });
}

async function exportKeys(targets: string[]): Promise<void> {
  const entries = (await Promise.all(targets.map(readKeyOrPrefix))).flat();
  const name = targets.length === 1 ? targets[0]!.replace(/^\/+|\/+$/g, '').replaceAll('/', '-') : 'keys';
  downloadFile(`${name || 'keys'}.json`, formatExport(entries), 'application/json');
  showToast(`${pluralize(entries.length, 'key')} exported`);
}

/** Writes the keys from a file, after showing which ones will change. */
export async function importKeys(): Promise<void> {
  const file = await pickFile('.json,application/json');
  if (!file) return;
  let keys;
  try {
    keys = parseExport(await file.text());
  } catch (e) {
    throw new Error(`${escapeInvisible(file.name)}: ${(e as Error).message}. Nothing was written.`);
  }
  if (keys.length > maxKeysPerOperation) throw new Error(`${escapeInvisible(file.name)} contains ${pluralize(keys.length, 'key')}, but the web UI can import at most ${pluralize(maxKeysPerOperation, 'key')}. Use ctl kv import instead.`);
  const existing = await readKeys(keys.map(k => k.key));
  const p = planImport(keys, existing);
  if (p.groups.length === 0) return showToast(`Nothing to import from ${escapeInvisible(file.name)}: ${pluralize(keys.length, 'key')} already up to date`);
  const written = p.groups.flat().map(o => o.key);
  const rule = await fetchMissingRule(written.flatMap(keyWritePermissions));
  if (rule) throw new Error(`Nothing was written. Your token is missing the rule ${rule}`);
  const options = { title: `Import ${escapeInvisible(file.name)}?`, confirmLabel: 'Import', command: `ctl kv import ${shellQuote(`@${file.name}`)}`, undoable: true };
  if (await confirmPlan(options, p, written)) await applyWithUndo(p.groups, existing, `${pluralize(written.length, 'key')} imported`);
}

/** Shows a diff of the values of two keys or prefixes. */
export async function compareKeys(a: string, b?: string): Promise<void> {
  const other = b ?? (await promptForName(`Compare ${escapeInvisible(a)} with`, 'Name', a, 'Compare', name => (name === a ? 'Enter a different name.' : validateKeyName(name)), false));
  if (other === undefined) return;
  const [sourceEntries, targetEntries] = await Promise.all([readKeyOrPrefix(a), readKeyOrPrefix(other)]);
  const pairs = new Map<string, [KVEntry?, KVEntry?]>();
  for (const e of sourceEntries) pairs.set(e.key.slice(a.length), [e]);
  for (const e of targetEntries) pairs.set(e.key.slice(other.length), [pairs.get(e.key.slice(other.length))?.[0], e]);
  const differing = [...pairs].filter(([, [x, y]]) => !x || !y || x.flags !== y.flags || planMove([x], x.key, y.key, [y], false).unchanged.length === 0);
  if (differing.length === 0) return showToast(`No differences in ${pluralize(pairs.size, 'key')}`);
  await showDialog<void>(`${escapeInvisible(a)} and ${escapeInvisible(other)}`, close => (
    <>
      <p>{differing.length} of {pluralize(pairs.size, 'key')} differ. Lines marked − are from {escapeInvisible(a)}, and lines marked + are from {escapeInvisible(other)}.</p>
      <div class="diffs" tabIndex={0}>
        {differing.sort().map(([name, [x, y]]) => (
          <section key={name}>
            {name && <h3>{escapeInvisible(name)}</h3>}
            {!x ? <p>Only in {escapeInvisible(other)}</p> : !y ? <p>Only in {escapeInvisible(a)}</p> : x.flags !== y.flags && <p>Flags differ: {String(x.flags)} and {String(y.flags)}</p>}
            <ValueDiff before={x?.value} after={y?.value} masked={looksSecret((x ?? y)!.key)} />
          </section>
        ))}
      </div>
      <CopyableCommand text={`ctl kv diff -values ${formatPositionalArgs(a, other)}`} />
      <footer><button type="button" class="main" onClick={() => close()} autoFocus>Close</button></footer>
    </>
  ));
}

/** Shows a line diff of two values. */
export function ValueDiff({ before, after, masked }: { before?: Uint8Array; after?: Uint8Array; masked?: boolean }) {
  const none = new Uint8Array();
  const a = decodeText(before ?? none), b = decodeText(after ?? none);
  if (masked) return <p class="faint">Values are hidden because they might be secrets.</p>;
  if (a === null || b === null) return <p class="faint">{formatBytes(before?.length ?? 0)} → {formatBytes(after?.length ?? 0)} (binary)</p>;
  const splitLines = (s: string) => (s === '' ? [] : normalizeLineEndings(s).split('\n'));
  const lines = unifiedDiff(splitLines(a), splitLines(b));
  if (lines.length === 0) return <p class="faint">No text changes</p>;
  return (
    <pre class="diff" tabIndex={0} aria-label="Diff">
      {lines.map((l, i) => l.mark === '…'
        ? <i key={i}>… {l.hidden} unchanged lines{'\n'}</i>
        : l.mark === ' ' ? `  ${l.text}\n` : l.mark === '-' ? <del key={i}>− {l.text}{'\n'}</del> : <ins key={i}>+ {l.text}{'\n'}</ins>)}
    </pre>
  );
}

/** The key whose page opens the editor as soon as its value has loaded. */
export const keyToEdit = signal('');

/** Returns the operations for keys and prefixes, the same as in the dashboard. */
export function keyOperations(targets: string[]): Operation[] {
  const [key] = targets;
  const one = targets.length === 1;
  const permissions = targets.flatMap(keyWritePermissions);
  const operations: Operation[] = [];
  if (one) {
    operations.push(
      { action: 'rename', label: 'Rename…', permissions, run: () => renameOrCopy(key!, true) },
      { action: 'copy-to', label: 'Copy to…', run: () => renameOrCopy(key!, false) },
    );
  }
  if (targets.length <= 2) operations.push({ action: 'compare', label: one ? 'Compare…' : 'Compare', run: () => compareKeys(key!, targets[1]) });
  operations.push(
    { action: 'export', label: 'Export', run: () => exportKeys(targets) },
    { action: 'delete', label: one && !key!.endsWith('/') ? 'Delete' : 'Delete…', permissions, run: () => deleteKeys(targets) },
  );
  return operations;
}

/** Copies the command that reads a key or prefix. */
export const copyGetCommand = (key: string) => copyToClipboard(key.endsWith('/') ? `ctl kv get -recurse ${formatPositionalArgs(key)}` : `ctl kv get ${formatPositionalArgs(key)}`);

