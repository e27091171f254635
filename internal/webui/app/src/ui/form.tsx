// Forms in dialogs, and their fields.
import { useSignal, type Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useId } from 'preact/hooks';

/** A form with buttons. If onSubmit fails, the error is shown and the input is kept. */
export function Form({
  submitLabel,
  onSubmit,
  onCancel,
  children,
  wide,
}: {
  /** The verb on the button: "Create". */
  submitLabel: string;
  onSubmit(): unknown;
  onCancel?: () => void;
  children: ComponentChildren;
  wide?: boolean;
}) {
  const problem = useSignal('');
  const busy = useSignal(false);
  const run = async () => {
    if (busy.value) return;
    busy.value = true;
    problem.value = '';
    try {
      await onSubmit();
    } catch (e) {
      problem.value = (e as Error).message;
    } finally {
      busy.value = false;
    }
  };
  return (
    <form
      class={wide ? 'fields wide' : 'fields'}
      onSubmit={e => (e.preventDefault(), void run())}
      onInput={e => (e.currentTarget.dataset.typed = '')}
      onKeyDown={e =>
        (e.ctrlKey || e.metaKey) &&
        (e.key === 'Enter' || e.key === 's') &&
        (e.preventDefault(), e.stopPropagation(), e.currentTarget.requestSubmit())
      }>
      {children}
      <p class="problem" role="alert">
        {problem.value}
      </p>
      <footer>
        {onCancel && (
          <button type="button" class="cancel" onClick={onCancel}>
            Cancel
          </button>
        )}
        <button type="submit" class="main" aria-disabled={busy.value}>
          {submitLabel}
        </button>
      </footer>
    </form>
  );
}

interface FieldProps {
  label: string;
  model: Signal<string>;
  hint?: ComponentChildren;
  placeholder?: string;
  required?: boolean;
  autoFocus?: boolean;
  /** The id of a datalist with suggestions. */
  list?: string;
  /** A regular expression that the whole input must match; title describes it. */
  pattern?: string;
  title?: string;
}

/** A labeled single-line text input. */
export function TextField({ label, model, hint, ...input }: FieldProps) {
  const id = useId();
  return (
    <label>
      {label}
      <input
        type="text"
        spellcheck={false}
        autocomplete="off"
        {...input}
        value={model.value}
        onInput={e => (model.value = e.currentTarget.value)}
        aria-describedby={hint ? id : undefined}
      />
      {hint && <small id={id}>{hint}</small>}
    </label>
  );
}

/** A labeled multiline text input in a monospace font. */
export function TextArea({ label, model, hint, rows = 6 }: { label: string; model: Signal<string>; hint?: ComponentChildren; rows?: number }) {
  const id = useId();
  return (
    <label>
      {label}
      <textarea
        spellcheck={false}
        rows={rows}
        value={model.value}
        onInput={e => (model.value = e.currentTarget.value)}
        aria-describedby={hint ? id : undefined}
      />
      {hint && <small id={id}>{hint}</small>}
    </label>
  );
}

/** A labeled drop-down list. */
export function SelectField({
  label,
  model,
  options,
  labels = {},
}: {
  label: string;
  model: Signal<string>;
  options: readonly string[];
  labels?: Record<string, string>;
}) {
  return (
    <label>
      {label}
      <select value={model.value} onChange={e => (model.value = e.currentTarget.value)}>
        {options.map(w => (
          <option key={w} value={w}>
            {labels[w] ?? w}
          </option>
        ))}
      </select>
    </label>
  );
}

/** A labeled checkbox. */
export const Checkbox = ({ label, model }: { label: ComponentChildren; model: Signal<boolean> }) => (
  <label class="check">
    <input type="checkbox" checked={model.value} onChange={e => (model.value = e.currentTarget.checked)} /> {label}
  </label>
);
