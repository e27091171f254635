// Dialogs. The browser keeps the focus inside and closes them with Escape. Afterwards the focus is where it was.
import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { signOutCount } from '../api/session.ts';
import { selfAndAncestors, focusNearest } from './focus.ts';
import { escapeInvisible } from './words.tsx';
import { CopyableCommand } from './commandline.tsx';

interface OpenDialog {
  id: number;
  title: string;
  content: (close: (value?: any) => void) => ComponentChildren;
  close: (value?: any) => void;
}

const openDialogs = signal<OpenDialog[]>([]);
let lastID = 0;

// A dialog may show what only the token could read, such as the secret of a new one.
signOutCount.subscribe(n => n > 0 && openDialogs.peek().forEach(d => d.close()));

/** Opens a dialog. content gets the function that closes it; Escape closes it with undefined. */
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
  /** What happens, with consequences that people do not expect. */
  text?: ComponentChildren;
  /** What goes, one a line: "3 keys below app/". Long lists scroll. */
  list?: string[];
  /** The ctl command that does the same. */
  command?: string;
  /** The verb on the button: "Deregister". */
  confirmLabel: string;
  /** It can be undone, so the button has the focus and Enter confirms. Otherwise "Cancel" has it. */
  undoable?: boolean;
  /** If set, this text must be typed: for acts on very much at once. */
  typeToConfirm?: string;
  /** If set, asks for a reason, which `ask` returns. */
  reasonLabel?: string;
  /** Does it. If it fails, the dialog stays open with what was typed, and shows the error. */
  run?(reason: string): unknown;
}

/** Asks for confirmation. Returns false, or true or the reason. What can be undone is not asked: see `say`. */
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
      {options.list && <ul class="going" tabIndex={0} aria-label="Affected">{options.list.map(line => <li key={line}>{escapeInvisible(line)}</li>)}</ul>}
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
  // Escape, or a click beside the dialog, closes a form with typed text only the second time.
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

/** The open dialogs; the shell shows them. */
export const Dialogs = () => <>{openDialogs.value.map(d => <DialogWindow d={d} key={d.id} />)}</>;

/** True while a dialog is open: keys of the screen below do nothing. */
export const isDialogOpen = (): boolean => openDialogs.value.length > 0;
