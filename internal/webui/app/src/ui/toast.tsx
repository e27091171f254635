// Toast notifications.
import { signal } from '@preact/signals';
import { escapeInvisible } from './display.tsx';

interface Toast {
  id: number;
  text: string;
  failed?: boolean;
  undo?: () => unknown;
  /** A policy rule that a button copies. */
  copyText?: string;
  /** For example "maintenance of n1". A later toast with the same subject replaces this one. */
  subject?: string;
}

const toasts = signal<Toast[]>([]);
let lastID = 0;

/**
 * Shows a toast, replacing earlier ones that offer no action. With `undo` it offers to revert the operation for 10 s;
 * use check-and-set there, so that it cannot overwrite newer changes. Errors stay until they are closed, the page is
 * left, or something succeeds. A neutral toast is neither an error nor a success.
 */
export function showToast(text: string, { neutral, ...o }: { failed?: boolean; neutral?: boolean; undo?: () => unknown; copyText?: string; subject?: string } = {}): void {
  const id = ++lastID, survives = (t: Toast) => (t.failed ? o.failed || neutral : t.undo) && t.text !== text && (!o.subject || t.subject !== o.subject);
  toasts.value = [...toasts.value.filter(survives).slice(-2), { id, text, ...o }];
  if (!o.failed) setTimeout(expireToast, o.undo || o.copyText ? 10_000 : Math.max(4_000, text.length * 80), id);
}

const closeToast = (id: number) => void (toasts.value = toasts.value.filter(t => t.id !== id));

/** Closes a toast, but not while it is hovered or has the focus. */
function expireToast(id: number): void {
  if (document.getElementById(`toast-${id}`)?.matches(':hover, :focus-within')) setTimeout(expireToast, 1000, id);
  else closeToast(id);
}

/** Closes all error toasts, and reports whether there were any. */
export function closeErrorToasts(): boolean {
  const others = toasts.value.filter(t => !t.failed), some = others.length < toasts.value.length;
  if (some) toasts.value = others;
  return some;
}

async function runUndo(t: Toast): Promise<void> {
  closeToast(t.id);
  try {
    await t.undo!();
  } catch (e) {
    showToast(`Undo failed: ${(e as Error).message}`, { failed: true });
  }
}

/** Reverts the latest operation that offers undo, and reports whether there was one. */
export function undoLast(): boolean {
  const t = toasts.value.findLast(t => t.undo);
  if (t) void runUndo(t);
  return !!t;
}

/** Copies text and shows a toast. Plain HTTP has no clipboard API except on loopback. */
export async function copyToClipboard(text: string): Promise<void> {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    const t = document.createElement('textarea');
    t.value = text;
    (document.querySelector('dialog[open]') ?? document.body).append(t);
    t.select();
    document.execCommand('copy');
    t.remove();
  }
  showToast('Copied', { neutral: true });
}

/** Renders the toasts, for the app shell. */
export function Toasts() {
  const latestUndoable = toasts.value.findLast(t => t.undo);
  return (
    <div class="toasts" role="status">
      {toasts.value.map(t => (
        <div class={t.failed ? 'toast failed' : 'toast'} key={t.id} id={`toast-${t.id}`}>
          <span>{escapeInvisible(t.text)}</span>
          {t.copyText && <button type="button" onClick={() => void copyToClipboard(t.copyText!)}>Copy rule</button>}
          {t.undo && <button type="button" onClick={() => void runUndo(t)}>Undo{t === latestUndoable && <kbd>ctrl+z</kbd>}</button>}
          <button type="button" aria-label="Close" onClick={() => closeToast(t.id)}>×</button>
        </div>
      ))}
    </div>
  );
}
