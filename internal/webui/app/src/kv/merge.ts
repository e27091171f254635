// Three-way merge of concurrently edited texts.
import { diffLines, type Change } from './diff.ts';

/**
 * A section of the three texts. Together the hunks contain all lines of all three in order, so that each text can be
 * reassembled from them and no resolution loses data.
 *
 * - `same`: neither side changed it
 * - `mine`, `theirs`: one side changed it
 * - `both`: both sides made the same change
 * - `conflict`: both sides changed it in different ways
 */
export interface Hunk {
  kind: 'same' | 'mine' | 'theirs' | 'both' | 'conflict';
  base: string[];
  mine: string[];
  theirs: string[];
}

/** Compares two edited texts with their common base. */
export function mergeThreeWay(base: readonly string[], mine: readonly string[], theirs: readonly string[]): Hunk[] {
  const left = diffLines(base, mine);
  const right = diffLines(base, theirs);
  const parts: Hunk[] = [];
  let at = 0; // line of base
  let shiftMine = 0; // line of mine minus line of base, after the changes so far
  let shiftTheirs = 0;
  const pushUnchanged = (to: number) => {
    if (to === at) return;
    const lines = base.slice(at, to);
    parts.push({ kind: 'same', base: lines, mine: lines, theirs: lines });
    at = to;
  };
  let i = 0;
  let j = 0;
  while (i < left.length || j < right.length) {
    const from = Math.min(left[i]?.a0 ?? Infinity, right[j]?.a0 ?? Infinity);
    const i0 = i;
    const j0 = j;
    let to = from;
    // Changes that overlap or touch the section belong to it, and may enlarge it.
    for (let grown = true; grown;) {
      grown = false;
      while (touchesRange(left[i], from, to, i === i0 && j === j0)) {
        to = Math.max(to, left[i++]!.a1);
        grown = true;
      }
      while (touchesRange(right[j], from, to, i === i0 && j === j0)) {
        to = Math.max(to, right[j++]!.a1);
        grown = true;
      }
    }
    pushUnchanged(from);
    const part: Hunk = {
      kind: i === i0 ? 'theirs' : j === j0 ? 'mine' : 'conflict',
      base: base.slice(from, to),
      mine: mine.slice(from + shiftMine, to + shiftMine + lineDelta(left, i0, i)),
      theirs: theirs.slice(from + shiftTheirs, to + shiftTheirs + lineDelta(right, j0, j)),
    };
    parts.push(...(part.kind === 'conflict' ? splitConflictByLine(part) : [part]));
    shiftMine += lineDelta(left, i0, i);
    shiftTheirs += lineDelta(right, j0, j);
    at = to;
  }
  pushUnchanged(base.length);
  return parts;
}

/** Splits a conflict by line if all sides have equally many lines, as after edits to adjacent lines. */
function splitConflictByLine(p: Hunk): Hunk[] {
  if (equalLines(p.mine, p.theirs)) return [{ ...p, kind: 'both' }];
  if (p.base.length !== p.mine.length || p.base.length !== p.theirs.length) return [p];
  const out: Hunk[] = [];
  p.base.forEach((base, i) => {
    const mine = p.mine[i]!, theirs = p.theirs[i]!;
    const kind = mine === theirs ? (mine === base ? 'same' : 'both') : theirs === base ? 'mine' : mine === base ? 'theirs' : 'conflict';
    const last = out[out.length - 1];
    if (last?.kind === kind && kind !== 'conflict') (last.base.push(base), last.mine.push(mine), last.theirs.push(theirs));
    else out.push({ kind, base: [base], mine: [mine], theirs: [theirs] });
  });
  return out;
}

function touchesRange(c: Change | undefined, from: number, to: number, first: boolean): boolean {
  return c !== undefined && (first ? c.a0 === from : c.a0 <= to);
}

/** Returns the number of lines by which changes i0 to i lengthen the text. */
function lineDelta(all: Change[], i0: number, i: number): number {
  let n = 0;
  for (const c of all.slice(i0, i)) n += c.b1 - c.b0 - (c.a1 - c.a0);
  return n;
}

export function equalLines(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((line, i) => line === b[i]);
}

/** The resolution of a conflict: for each line of theirs and mine, whether it is kept. */
export interface Resolution {
  theirs: boolean[];
  mine: boolean[];
}

/** Returns the resolution that keeps all lines of the given sides. */
export function resolveWithSides(p: Hunk, theirs: boolean, mine: boolean): Resolution {
  return { theirs: p.theirs.map(() => theirs), mine: p.mine.map(() => mine) };
}

/** Returns the number of hunks that need a resolution. */
export function countConflicts(parts: readonly Hunk[]): number {
  return parts.filter(p => p.kind === 'conflict').length;
}

/**
 * Returns the merged lines, or null while a conflict is unresolved. `choices` is indexed like the hunks. Within a
 * conflict, their lines come first.
 */
export function mergedLines(parts: readonly Hunk[], choices: readonly (Resolution | undefined)[] = []): string[] | null {
  const out: string[] = [];
  for (const [i, p] of parts.entries()) {
    if (p.kind !== 'conflict') {
      out.push(...(p.kind === 'theirs' ? p.theirs : p.mine));
      continue;
    }
    const c = choices[i];
    if (!c) return null;
    out.push(...p.theirs.filter((_, n) => c.theirs[n]), ...p.mine.filter((_, n) => c.mine[n]));
  }
  return out;
}
