// Modal dialogs. The browser traps the focus and closes them on Escape; the focus is then restored.
import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { signOutCount } from '../api/session.ts';
import { focusNearest, selfAndAncestors } from './focus.ts';
import { escapeInvisible } from './display.tsx';
import { CopyableCommand } from './commandline.tsx';

interface OpenDialog {
  id: number;
  title: string;
  content: (close: (value?: any) => void) => ComponentChildren;
  close: (value?: any) => void;
}

const openDialogs = signal<OpenDialog[]>([]);
let lastID = 0;

// A dialog may show data that only the token could read, such as a new token's secret.
signOutCount.subscribe(n => n > 0 && openDialogs.peek().forEach(d => d.close()));

/** Opens a dialog. content receives the function that closes it; Escape closes it with undefined. */
export function showDialog<T>(title: string, content: (close: (value?: T) => void) => ComponentChildren): Promise<T | undefined> {
  return new Promise(done => {
    const id = ++lastID;
    const close = (value?: T) => {
      openDialogs.value = openDialogs.value.filter(d => d.id !== id);
      done(value);
    };
    openDialogs.value = [...openDialogs.value, { id, title, content, close }];
  });
}

export interface ConfirmOptions {
  /** "Deregister web-1 from n3?" */
  title: string;
  /** What will happen, including consequences that the user may not expect. */
  text?: ComponentChildren;
  /** The affected objects, one per line: "3 keys below app/". Long lists scroll. */
  list?: string[];
  /** The equivalent ctl command. */
  command?: string;
  /** The verb on the button: "Deregister". */
  confirmLabel: string;
  /** If true, the confirm button has the focus, so that Enter confirms. Otherwise "Cancel" has it. */
  undoable?: boolean;
  /** If set, the user must type this text to confirm: for bulk operations. */
  typeToConfirm?: string;
  /** If set, the label of a field for a reason, which confirmDialog returns. */
  reasonLabel?: string;
  /** Runs the operation. If it fails, the dialog stays open with its input and shows the error. */
  run?(reason: string): unknown;
}

/**
 * Prompts for confirmation. Resolves to false if canceled, otherwise to true or the reason. For operations that can be
 * undone, use showToast with `undo` instead.
 */
export async function confirmDialog(options: ConfirmOptions & { reasonLabel: string }): Promise<string | false>;
export async function confirmDialog(options: ConfirmOptions): Promise<boolean>;
export async function confirmDialog(options: ConfirmOptions): Promise<boolean | string> {
  return (await showDialog<boolean | string>(options.title, close => <ConfirmForm options={options} close={close} />)) ?? false;
}

function ConfirmForm({ options, close }: { options: ConfirmOptions; close: (value?: boolean | string) => void }) {
  const [typed, setTyped] = useState(''), [reason, setReason] = useState(''), [busy, setBusy] = useState(false), [problem, setProblem] = useState('');
  const fields = !!options.typeToConfirm || options.reasonLabel !== undefined;
  const submit = async () => {
    if (busy) return;
    setBusy(true);
    setProblem('');
    try {
      await options.run?.(reason);
      close(options.reasonLabel === undefined ? true : reason);
    } catch (e) {
      setProblem((e as Error).message);
    }
    setBusy(false);
  };
  return (
    <form onSubmit={e => (e.preventDefault(), void submit())}>
      {options.text && <p>{typeof options.text === 'string' ? escapeInvisible(options.text) : options.text}</p>}
      {options.list && <ul class="going" tabIndex={0} aria-label="Affected items">{options.list.map(line => <li key={line}>{escapeInvisible(line)}</li>)}</ul>}
      {options.reasonLabel !== undefined && <label>{options.reasonLabel}<input value={reason} onInput={e => setReason(e.currentTarget.value)} autoFocus /></label>}
      {options.typeToConfirm && <label>Type {escapeInvisible(options.typeToConfirm)} to confirm<input value={typed} onInput={e => setTyped(e.currentTarget.value)} autoFocus autocomplete="off" /></label>}
      {options.command && <CopyableCommand text={options.command} />}
      <p class="problem" role="alert">{problem}</p>
      <footer>
        <button type="button" onClick={() => close()} autoFocus={!fields && !options.undoable}>Cancel</button>
        <button type="submit" class="main" aria-disabled={busy} disabled={!!options.typeToConfirm && typed !== options.typeToConfirm} autoFocus={!fields && options.undoable}>{options.confirmLabel}</button>
      </footer>
    </form>
  );
}

function DialogWindow({ d }: { d: OpenDialog }) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const before = selfAndAncestors(document.activeElement), window = ref.current!;
    window.showModal();
    window.querySelector<HTMLElement>('[autofocus]')?.focus();
    return () => {
      window.close(); // elements behind an open dialog cannot have the focus
      focusNearest(before);
    };
  }, []);
  // If a form has input, only the second Escape or click outside the dialog closes it.
  const requestClose = () => {
    const cancel = ref.current!.querySelector<HTMLElement>('form[data-typed] .cancel');
    if (cancel && document.activeElement !== cancel) cancel.focus();
    else d.close();
  };
  return (
    <dialog ref={ref} aria-label={d.title} onCancel={e => (e.preventDefault(), requestClose())} onClose={() => d.close()} onClick={e => e.target === ref.current && requestClose()}>
      <div>
        <h2>{escapeInvisible(d.title)}</h2>
        {d.content(d.close)}
      </div>
    </dialog>
  );
}

/** Renders the open dialogs, for the app shell. */
export const Dialogs = () => <>{openDialogs.value.map(d => <DialogWindow d={d} key={d.id} />)}</>;

/** Reports whether a dialog is open, which disables the screen's shortcuts. */
export const isDialogOpen = (): boolean => openDialogs.value.length > 0;
