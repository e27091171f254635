// A text editor with line numbers.
import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';

/** Edits a document. The app's save shortcut works inside it. */
export function CodeEditor({ label, text, onChange, onEscape }: { label: string; text: string; onChange(text: string): void; onEscape(): void }) {
  const field = useRef<HTMLTextAreaElement>(null);
  const numbers = useRef<HTMLPreElement>(null);
  useLayoutEffect(() => field.current!.focus({ preventScroll: true }), []); // before the first paint, so that no keystroke is lost
  const count = useMemo(() => text.split('\n').length, [text]);
  return (
    <div class="lines">
      <pre ref={numbers} aria-hidden="true">
        {Array.from({ length: count }, (_, i) => i + 1).join('\n')}
      </pre>
      <textarea
        ref={field}
        value={text}
        aria-label={label}
        spellcheck={false}
        autocapitalize="off"
        autocomplete="off"
        wrap="off"
        onInput={e => onChange(e.currentTarget.value)}
        onKeyDown={e => e.key === 'Escape' && (e.stopPropagation(), onEscape())}
        onScroll={e => (numbers.current!.scrollTop = e.currentTarget.scrollTop)}
      />
    </div>
  );
}
