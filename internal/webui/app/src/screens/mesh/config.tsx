// The configuration entry list.
import { useSignal } from '@preact/signals';
import { del, encodePath, put } from '../../api/http.ts';
import { useQuery } from '../../api/live.ts';
import {
  entryKinds,
  entryWritePermissions,
  formatEntry,
  summarizeEntry,
  type ConfigEntry,
} from '../../config/entry.ts';
import { OperationButtons, useOperations, type Operation } from '../../ui/operations.tsx';
import { confirmDialog, showDialog } from '../../ui/dialog.tsx';
import { Form, TextField } from '../../ui/form.tsx';
import { navigate, screenURL } from '../../ui/router.ts';
import { Table, type Column } from '../../ui/table.tsx';
import { showToast } from '../../ui/toast.tsx';
import { escapeInvisible, shellQuote } from '../../ui/display.tsx';

const columns: Column<ConfigEntry>[] = [
  { title: 'Kind', text: e => e.Kind, width: '24ch' },
  { title: 'Name', text: e => e.Name, width: 'minmax(12ch, 1fr)' },
  { title: 'Contents', text: summarizeEntry, width: 'minmax(20ch, 3fr)' },
  { title: 'Index', text: e => String(e.ModifyIndex), sortValue: e => Number(e.ModifyIndex), width: '10ch', alignRight: true, wideOnly: true },
];

/** Prompts for a new entry's kind and name, and opens its editor. Nothing is written until it is saved there. */
const promptForNewEntry = (kind = 'service-defaults') => showDialog('New config entry', close => <NewEntryForm kind={kind} close={() => close()} />);

function NewEntryForm({ kind: first, close }: { kind: string; close: () => void }) {
  const kind = useSignal(first);
  const name = useSignal('');
  const fixed = entryKinds[kind.value]!.name;
  return (
    <Form submitLabel="Continue" onCancel={close} onSubmit={() => (close(), void navigate(screenURL('config', kind.value, fixed ?? name.value.trim())))}>
      <label>
        Kind
        <select value={kind.value} onChange={e => (kind.value = e.currentTarget.value)} autoFocus>
          {Object.entries(entryKinds).map(([k, { purpose }]) => (
            <option key={k} value={k}>
              {k}: {purpose}
            </option>
          ))}
        </select>
      </label>
      {fixed ? <p>Only one entry of this kind can exist, and it is always named {fixed}.</p> : <TextField label="Name" model={name} required />}
    </Form>
  );
}

/** Deletes an entry if it is unchanged since it was shown. */
export async function deleteEntry(e: ConfigEntry, onDeleted?: () => void): Promise<void> {
  const confirmed = await confirmDialog({
    title: `Delete ${e.Kind} ${escapeInvisible(e.Name)}?`,
    text: 'Default settings will apply instead. You cannot delete an entry that another entry depends on.',
    command: `ctl config delete -kind ${e.Kind} -name ${shellQuote(e.Name)}`,
    confirmLabel: 'Delete',
  });
  if (!confirmed) return;
  if (!(await del(encodePath`config/${e.Kind}/${e.Name}`, { query: { cas: e.ModifyIndex } })))
    throw new Error('The config entry was not deleted because someone else changed it after you opened it.');
  showToast('Config entry deleted', { undo: () => put('config', formatEntry(e), { query: { cas: '0' } }) });
  onDeleted?.();
}

function entryOperations([one, ...others]: ConfigEntry[]): Operation[] {
  if (!one || others.length > 0 || !entryKinds[one.Kind]) return [];
  return [{ action: 'delete', label: 'Delete…', permissions: entryWritePermissions(one.Kind, one.Name), run: () => deleteEntry(one) }];
}

export default function ConfigEntries() {
  const add: Operation[] = [{ action: 'new', label: 'New config entry', run: () => promptForNewEntry() }];
  useOperations(add);
  return (
    <Table
      label="config entries"
      source={useQuery<ConfigEntry>('config/', e => `${e.Kind}/${e.Name}`)}
      columns={columns}
      href={e => screenURL('config', e.Kind, e.Name)}
      operations={entryOperations}
      toolbar={<OperationButtons operations={add} />}
      emptyText="No config entries yet. Use config entries to set service protocols, routes and limits cluster-wide."
    />
  );
}
