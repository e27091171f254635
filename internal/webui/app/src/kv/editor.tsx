// The value editor: a text field with line numbers, and a status bar with the format, line endings and size.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { checkSyntax, formats, type Format, type ParseError } from './format.ts';
import { formatBytes, maxValueBytes } from './keys.ts';
import { byteLength, describeLineEndings } from './text.ts';

interface Props {
  name: string;
  text: string;
  /** The original value, whose line endings are shown and preserved. */
  raw: string | null;
  format: Format;
  setFormat(f: Format): void;
  onChange(text: string): void;
  onSave(): void;
  onEscape(): void;
}

const validateDelayMs = 250; // idle time after which the syntax is checked

export function ValueEditor({ name, text, raw, format, setFormat, onChange, onSave, onEscape }: Props) {
  const field = useRef<HTMLTextAreaElement>(null);
  const numbers = useRef<HTMLPreElement>(null);
  const [syntaxError, setSyntaxError] = useState<ParseError | null>(null);
  useLayoutEffect(() => field.current!.focus({ preventScroll: true }), []); // before the first paint, so that no keystroke is lost
  useEffect(() => {
    const timer = setTimeout(() => setSyntaxError(checkSyntax(format, text)), validateDelayMs);
    return () => clearTimeout(timer);
  }, [text, format]);
  const count = useMemo(() => text.split('\n').length, [text]);
  const jumpToError = () => {
    let at = 0;
    for (let line = 1; line < syntaxError!.line; line++) at = text.indexOf('\n', at) + 1;
    at += [...text.slice(at).split('\n', 1)[0]!].slice(0, syntaxError!.column - 1).join('').length;
    field.current!.focus();
    field.current!.setSelectionRange(at, at + 1);
  };
  return (
    <div class="editor">
      <div class="field">
        <pre ref={numbers} aria-hidden="true">{useMemo(() => Array.from({ length: count }, (_, i) => i + 1).join('\n'), [count])}</pre>
        <textarea ref={field} value={text} aria-label={`Value of ${name}`} spellcheck={false} autocapitalize="off" autocomplete="off" wrap="off"
          aria-describedby="value-status"
          onInput={e => onChange(e.currentTarget.value)}
          onScroll={e => (numbers.current!.scrollTop = e.currentTarget.scrollTop)}
          onKeyDown={e => {
            if (e.key === 'Escape') onEscape();
            else if ((e.ctrlKey || e.metaKey) && e.key.toLowerCase() === 's') onSave();
            else return;
            e.preventDefault();
            e.stopPropagation();
          }} />
      </div>
      <EditorStatusBar id="value-status" text={text} raw={raw ?? ''} format={format} setFormat={setFormat} syntaxError={syntaxError} jumpToError={jumpToError} />
    </div>
  );
}

interface StatusProps {
  id?: string;
  text: string;
  raw: string;
  format: Format;
  setFormat(f: Format): void;
  syntaxError: ParseError | null;
  jumpToError?(): void;
}

/** Shows the format and its first syntax error, the line endings, and the size with its limit. */
export function EditorStatusBar({ id, text, raw, format, setFormat, syntaxError, jumpToError }: StatusProps) {
  const bytes = useMemo(() => byteLength(text), [text]);
  const where = syntaxError && `line ${syntaxError.line}, column ${syntaxError.column}: ${syntaxError.text}`;
  return (
    <p class="status" id={id}>
      <select aria-label="Format" value={format} onChange={e => setFormat(e.currentTarget.value as Format)}>
        {formats.map(f => <option key={f}>{f}</option>)}
      </select>
      <span>{describeLineEndings(raw, text)}</span>
      <span class={bytes > maxValueBytes ? 'over' : ''}>{bytes > maxValueBytes / 2 ? `${formatBytes(bytes)} of ${formatBytes(maxValueBytes)}` : formatBytes(bytes)}</span>
      <span role="status">{where && (jumpToError ? <button type="button" class="fault" onClick={jumpToError}>{where}</button> : <span class="fault">{where}</span>)}</span>
    </p>
  );
}
