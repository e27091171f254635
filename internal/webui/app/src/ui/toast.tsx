// Short messages about what was done.
import { signal } from '@preact/signals';
import { plain } from './words.tsx';

interface Toast {
  id: number;
  text: string;
  failed?: boolean;
  undo?: () => unknown;
  /** A rule of a policy that a button copies. */
  copy?: string;
  /** What it is about, such as "maintenance of n1": a later message about the same replaces it. */
  about?: string;
}

const toasts = signal<Toast[]>([]);
let last = 0;

/**
 * Shows a message, in place of earlier ones that offer nothing. With undo it offers to take the act back for 10 s: use `cas` there, so
 * that it cannot overwrite newer work. Errors stay until they are closed, the page is left, or something succeeds. A remark is neither
 * an error nor a success.
 */
export function say(text: string, { remark, ...o }: { failed?: boolean; remark?: boolean; undo?: () => unknown; copy?: string; about?: string } = {}): void {
  const id = ++last, stays = (t: Toast) => (t.failed ? o.failed || remark : t.undo) && t.text !== text && (!o.about || t.about !== o.about);
  toasts.value = [...toasts.value.filter(stays).slice(-2), { id, text, ...o }];
  if (!o.failed) setTimeout(expire, o.undo || o.copy ? 10_000 : Math.max(4_000, text.length * 80), id);
}

const close = (id: number) => void (toasts.value = toasts.value.filter(t => t.id !== id));

/** Closes a message, but not while somebody points at it or has the focus in it. */
function expire(id: number): void {
  if (document.getElementById(`toast-${id}`)?.matches(':hover, :focus-within')) setTimeout(expire, 1000, id);
  else close(id);
}

/** Closes all errors; reports whether there was one. */
export function closeErrors(): boolean {
  const others = toasts.value.filter(t => !t.failed), some = others.length < toasts.value.length;
  if (some) toasts.value = others;
  return some;
}

async function undo(t: Toast): Promise<void> {
  close(t.id);
  try {
    await t.undo!();
  } catch (e) {
    say(`Undo failed: ${(e as Error).message}`, { failed: true });
  }
}

/** Takes back the latest act that offers it; reports whether there was one. */
export function undoLast(): boolean {
  const t = toasts.value.findLast(t => t.undo);
  if (t) void undo(t);
  return !!t;
}

/** Copies a text. On plain http away from loopback there is no clipboard API. */
export async function copy(text: string): Promise<void> {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    const t = document.createElement('textarea');
    t.value = text;
    (document.querySelector('dialog[open]') ?? document.body).append(t);
    t.select();
    document.execCommand('copy');
    t.remove();
  }
  say('Copied', { remark: true });
}

/** The messages; the shell shows them. */
export function Toasts() {
  const undone = toasts.value.findLast(t => t.undo);
  return (
    <div class="toasts" role="status">
      {toasts.value.map(t => (
        <div class={t.failed ? 'toast failed' : 'toast'} key={t.id} id={`toast-${t.id}`}>
          <span>{plain(t.text)}</span>
          {t.copy && <button type="button" onClick={() => void copy(t.copy!)}>Copy the rule</button>}
          {t.undo && <button type="button" onClick={() => void undo(t)}>Undo{t === undone && <kbd>ctrl+z</kbd>}</button>}
          <button type="button" aria-label="Close" onClick={() => close(t.id)}>×</button>
        </div>
      ))}
    </div>
  );
}
