// A field for documents, with the numbers of its lines.
import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';

/** A field for a document. The shell's keys for saving work in it; Escape calls leave. */
export function CodeEditor({ label, text, onChange, onEscape }: { label: string; text: string; onChange(text: string): void; onEscape(): void }) {
  const field = useRef<HTMLTextAreaElement>(null);
  const numbers = useRef<HTMLPreElement>(null);
  useLayoutEffect(() => field.current!.focus({ preventScroll: true }), []); // before the field is visible, so that the first keys reach it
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
