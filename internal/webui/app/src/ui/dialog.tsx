// Dialogs. The browser keeps the focus inside and closes them with Escape. Afterwards the focus is where it was.
import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { signOuts } from '../api/session.ts';
import { around, focusNearest } from './focus.ts';
import { plain } from './words.tsx';
import { Command } from './commandline.tsx';

interface Open {
  id: number;
  title: string;
  content: (close: (value?: any) => void) => ComponentChildren;
  close: (value?: any) => void;
}

const open = signal<Open[]>([]);
let last = 0;

// A dialog may show what only the token could read, such as the secret of a new one.
signOuts.subscribe(n => n > 0 && open.peek().forEach(d => d.close()));

/** Opens a dialog. content gets the function that closes it; Escape closes it with undefined. */
export function dialog<T>(title: string, content: (close: (value?: T) => void) => ComponentChildren): Promise<T | undefined> {
  return new Promise(done => {
    const id = ++last;
    const close = (value?: T) => {
      open.value = open.value.filter(d => d.id !== id);
      done(value);
    };
    open.value = [...open.value, { id, title, content, close }];
  });
}

export interface Question {
  /** "Deregister web-1 from n3?" */
  title: string;
  /** What happens, with consequences that people do not expect. */
  text?: ComponentChildren;
  /** What goes, one a line: "3 keys below app/". Long lists scroll. */
  list?: string[];
  /** The ctl command that does the same. */
  command?: string;
  /** The verb on the button: "Deregister". */
  act: string;
  /** It can be undone, so the button has the focus and Enter confirms. Otherwise "Cancel" has it. */
  undoable?: boolean;
  /** If set, this text must be typed: for acts on very much at once. */
  typed?: string;
  /** If set, asks for a reason, which `ask` returns. */
  reason?: string;
  /** Does it. If it fails, the dialog stays open with what was typed, and shows the error. */
  run?(reason: string): unknown;
}

/** Asks for confirmation. Returns false, or true or the reason. What can be undone is not asked: see `say`. */
export async function ask(q: Question & { reason: string }): Promise<string | false>;
export async function ask(q: Question): Promise<boolean>;
export async function ask(q: Question): Promise<boolean | string> {
  return (await dialog<boolean | string>(q.title, close => <Confirm q={q} close={close} />)) ?? false;
}

function Confirm({ q, close }: { q: Question; close: (value?: boolean | string) => void }) {
  const [typed, setTyped] = useState(''), [reason, setReason] = useState(''), [busy, setBusy] = useState(false), [problem, setProblem] = useState('');
  const fields = !!q.typed || q.reason !== undefined;
  const submit = async () => {
    if (busy) return;
    setBusy(true);
    setProblem('');
    try {
      await q.run?.(reason);
      close(q.reason === undefined ? true : reason);
    } catch (e) {
      setProblem((e as Error).message);
    }
    setBusy(false);
  };
  return (
    <form onSubmit={e => (e.preventDefault(), void submit())}>
      {q.text && <p>{typeof q.text === 'string' ? plain(q.text) : q.text}</p>}
      {q.list && <ul class="going" tabIndex={0} aria-label="Affected">{q.list.map(line => <li key={line}>{plain(line)}</li>)}</ul>}
      {q.reason !== undefined && <label>{q.reason}<input value={reason} onInput={e => setReason(e.currentTarget.value)} autoFocus /></label>}
      {q.typed && <label>Type {plain(q.typed)} to confirm<input value={typed} onInput={e => setTyped(e.currentTarget.value)} autoFocus autocomplete="off" /></label>}
      {q.command && <Command text={q.command} />}
      <p class="problem" role="alert">{problem}</p>
      <footer>
        <button type="button" onClick={() => close()} autoFocus={!fields && !q.undoable}>Cancel</button>
        <button type="submit" class="main" aria-disabled={busy} disabled={!!q.typed && typed !== q.typed} autoFocus={!fields && q.undoable}>{q.act}</button>
      </footer>
    </form>
  );
}

function Window({ d }: { d: Open }) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const before = around(document.activeElement), window = ref.current!;
    window.showModal();
    window.querySelector<HTMLElement>('[autofocus]')?.focus();
    return () => {
      window.close(); // elements behind an open dialog cannot have the focus
      focusNearest(before);
    };
  }, []);
  // Escape, or a click beside the dialog, closes a form with typed text only the second time.
  const leave = () => {
    const cancel = ref.current!.querySelector<HTMLElement>('form[data-typed] .cancel');
    if (cancel && document.activeElement !== cancel) cancel.focus();
    else d.close();
  };
  return (
    <dialog ref={ref} aria-label={d.title} onCancel={e => (e.preventDefault(), leave())} onClose={() => d.close()} onClick={e => e.target === ref.current && leave()}>
      <div>
        <h2>{plain(d.title)}</h2>
        {d.content(d.close)}
      </div>
    </dialog>
  );
}

/** The open dialogs; the shell shows them. */
export const Dialogs = () => <>{open.value.map(d => <Window d={d} key={d.id} />)}</>;

/** True while a dialog is open: keys of the screen below do nothing. */
export const modal = (): boolean => open.value.length > 0;
