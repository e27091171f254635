// The focus is never lost: if its element disappears, the focus moves to the nearest one that is still there.

/** An element and those that contain it. */
export function selfAndAncestors(e: Element | null): HTMLElement[] {
  const all: HTMLElement[] = [];
  for (; e && e !== document.body; e = e.parentElement) all.push(e as HTMLElement);
  return all;
}

/** Focuses the first of these elements that can have the focus; in a list that is the table, in a dialog a field or button. */
export function focusNearest(elements: HTMLElement[]): void {
  for (const e of [...elements, document.getElementById('main')]) {
    if (!e?.isConnected) continue;
    const to = e.matches('.list, dialog') ? (e.querySelector<HTMLElement>(':scope.list [role=grid]:not([hidden]), :scope:is(dialog) :is(input, textarea, button)') ?? e) : e;
    to.focus({ preventScroll: true });
    if (document.activeElement === to) return;
  }
}

/** Watches the page. The shell calls it once. */
export function startFocusRecovery(): void {
  let last: HTMLElement[] = [];
  const rememberFocus = () => void (last = selfAndAncestors(document.activeElement));
  addEventListener('focusin', rememberFocus);
  // A click beside everything takes the focus away intentionally.
  addEventListener('pointerdown', () => void (last = []));
  addEventListener('pointerup', rememberFocus);
  let timer: ReturnType<typeof setTimeout> | undefined;
  new MutationObserver(() => {
    // Later, because nothing has the focus while it moves from one element to the next.
    if (last.length > 0 && document.activeElement === document.body) timer ??= setTimeout(() => {
      timer = undefined;
      if (last.length > 0 && document.activeElement === document.body) focusNearest(last);
    });
  }).observe(document.body, { subtree: true, childList: true, attributeFilter: ['hidden', 'disabled'] });
}
