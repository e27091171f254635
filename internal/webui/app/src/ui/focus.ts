// Focus recovery: if the focused element disappears, the focus moves to its nearest remaining ancestor.

/** Returns an element and its ancestors, innermost first. */
export function selfAndAncestors(e: Element | null): HTMLElement[] {
  const all: HTMLElement[] = [];
  for (; e && e !== document.body; e = e.parentElement) all.push(e as HTMLElement);
  return all;
}

/** Focuses the first focusable element of these. In a list that is the table, in a dialog a field or button. */
export function focusNearest(elements: HTMLElement[]): void {
  for (const e of [...elements, document.getElementById('main')]) {
    if (!e?.isConnected) continue;
    const to = e.matches('.list, dialog') ? (e.querySelector<HTMLElement>(':scope.list [role=grid]:not([hidden]), :scope:is(dialog) :is(input, textarea, button)') ?? e) : e;
    to.focus({ preventScroll: true });
    if (document.activeElement === to) return;
  }
}

/** Restores the focus whenever the focused element disappears. The app shell calls it once. */
export function startFocusRecovery(): void {
  let last: HTMLElement[] = [];
  const rememberFocus = () => void (last = selfAndAncestors(document.activeElement));
  addEventListener('focusin', rememberFocus);
  // A click on the background drops the focus intentionally.
  addEventListener('pointerdown', () => void (last = []));
  addEventListener('pointerup', rememberFocus);
  let timer: ReturnType<typeof setTimeout> | undefined;
  new MutationObserver(() => {
    // Deferred, because nothing has the focus while it moves between elements.
    if (last.length > 0 && document.activeElement === document.body) timer ??= setTimeout(() => {
      timer = undefined;
      if (last.length > 0 && document.activeElement === document.body) focusNearest(last);
    });
  }).observe(document.body, { subtree: true, childList: true, attributeFilter: ['hidden', 'disabled'] });
}
