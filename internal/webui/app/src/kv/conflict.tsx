// Conflict resolution for concurrent edits.
import { useState } from 'preact/hooks';
import { countConflicts, mergedLines, mergeThreeWay, resolveWithSides, type Hunk, type Resolution } from './merge.ts';

interface Props {
  /** Three-way comparison: the draft's base, the key's current value, and the draft. */
  base: string;
  theirs: string;
  mine: string;
  /** Receives the chosen text, which is not saved yet. */
  onResolve(text: string, what: 'theirs' | 'mine' | 'merged'): void;
}

/** The number of unchanged lines shown before and after a change. */
const contextLines = 3;

export function ConflictResolver({ base, theirs, mine, onResolve: done }: Props) {
  const [parts] = useState(() => mergeThreeWay(base.split('\n'), mine.split('\n'), theirs.split('\n')));
  const [choices, setChoices] = useState<(Resolution | undefined)[]>([]);
  const result = mergedLines(parts, choices);
  const unresolved = parts.filter((p, i) => p.kind === 'conflict' && !choices[i]).length;
  const set = (i: number, c: Resolution) => setChoices(Object.assign([...choices], { [i]: c }));
  return (
    <section class="conflict" aria-label="Conflict">
      <p role="status">
        {countConflicts(parts) === 0
          ? 'No conflicts. The merged version includes both your changes and theirs.'
          : unresolved > 0
            ? `${unresolved === 1 ? '1 conflict' : `${unresolved} conflicts`} to resolve. Select the lines to keep.`
            : 'All conflicts resolved.'}
      </p>
      <div class="three" role="table" aria-label="Three-way comparison" tabIndex={0}>
        <div role="row" class="heads">
          <b role="columnheader">Original</b>
          <b role="columnheader">Theirs (current)</b>
          <b role="columnheader">Yours</b>
        </div>
        {parts.map((p, i) => (
          <HunkRow key={i} part={p} first={i === 0} last={i === parts.length - 1} choice={choices[i]} set={c => set(i, c)} />
        ))}
      </div>
      <footer>
        <button type="button" onClick={() => done(theirs, 'theirs')}>
          Use theirs
        </button>
        <button type="button" onClick={() => done(mine, 'mine')}>
          Use mine
        </button>
        <button type="button" class="main" disabled={!result} onClick={() => done(result!.join('\n'), 'merged')}>
          Use merged
        </button>
        <span>Nothing is written until you save. The version you discard is kept in this tab’s history.</span>
      </footer>
    </section>
  );
}

function HunkRow({ part, first, last, choice, set }: { part: Hunk; first: boolean; last: boolean; choice?: Resolution; set(c: Resolution): void }) {
  if (part.kind === 'same') {
    const head = first ? 0 : contextLines;
    const tail = last ? 0 : contextLines;
    const n = part.base.length - head - tail;
    const text = n > 1 ? [...part.base.slice(0, head), `… ${n} unchanged lines`, ...part.base.slice(part.base.length - tail)] : part.base;
    return (
      <div role="row" class="same">
        {[0, 1, 2].map(i => (
          <pre role="cell" key={i}>
            {text.join('\n') + '\n'}
          </pre>
        ))}
      </div>
    );
  }
  if (part.kind !== 'conflict') {
    return (
      <div role="row" class={part.kind}>
        <pre role="cell">{joinLines(part.base)}</pre>
        <pre role="cell" class={part.kind !== 'mine' ? 'new' : undefined}>
          {joinLines(part.theirs)}
        </pre>
        <pre role="cell" class={part.kind !== 'theirs' ? 'new' : undefined}>
          {joinLines(part.mine)}
        </pre>
      </div>
    );
  }
  const now = choice ?? resolveWithSides(part, false, false);
  const renderSide = (which: 'theirs' | 'mine', name: string) => (
    <div role="cell" class="choice">
      {part[which].map((line, n) => (
        <label key={n}>
          <input
            type="checkbox"
            aria-label={`${name}: ${line || 'empty line'}`}
            checked={now[which][n]}
            onChange={e => set({ ...now, [which]: now[which].with(n, e.currentTarget.checked) })}
          />
          <span>{line || ' '}</span>
        </label>
      ))}
      {part[which].length === 0 && <i>deleted</i>}
    </div>
  );
  return (
    <div role="row" class={choice ? 'conflicting chosen' : 'conflicting'}>
      <div role="cell">
        <pre>{joinLines(part.base)}</pre>
        <span class="buttons">
          <button type="button" onClick={() => set(resolveWithSides(part, true, false))}>
            Theirs
          </button>
          <button type="button" onClick={() => set(resolveWithSides(part, false, true))}>
            Mine
          </button>
          <button type="button" onClick={() => set(resolveWithSides(part, true, true))}>
            Both
          </button>
        </span>
      </div>
      {renderSide('theirs', 'theirs')}
      {renderSide('mine', 'yours')}
    </div>
  );
}

const joinLines = (all: readonly string[]) => all.map(l => `${l}\n`).join('');
