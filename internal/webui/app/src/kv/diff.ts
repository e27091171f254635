/**
 * Comparison of texts line by line.
 *
 * Source: E. Myers, "An O(ND) Difference Algorithm and Its Variations", section 4.
 */

/** Change replaces the lines a[a0:a1] with b[b0:b1]. One of the two ranges may be empty, not both. */
export interface Change {
  a0: number;
  a1: number;
  b0: number;
  b1: number;
}

/**
 * Limits time and memory, which are quadratic in the number of edits. Texts that differ more yield a single change,
 * apart from their common prefix and suffix.
 */
const maxEdits = 1500;

/** Returns the shortest list of changes that turns a into b, in line order. */
export function diffLines(a: readonly string[], b: readonly string[]): Change[] {
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  let endA = a.length;
  let endB = b.length;
  while (endA > start && endB > start && a[endA - 1] === b[endB - 1]) {
    endA--;
    endB--;
  }
  if (start === endA && start === endB) return [];
  if (start === endA || start === endB) return [{ a0: start, a1: endA, b0: start, b1: endB }];
  return myersDiff(a, b, start, endA, endB);
}

/** Compares a[start:endA] with b[start:endB]. */
function myersDiff(a: readonly string[], b: readonly string[], start: number, endA: number, endB: number): Change[] {
  const n = endA - start;
  const m = endB - start;
  const limit = Math.min(n + m, maxEdits);
  // reach[k] is the furthest line of a that d edits reach on diagonal k, which is the line of a minus that of b.
  const reach = new Int32Array(2 * limit + 3);
  const zero = limit + 1;
  const steps: Int32Array[] = [];
  for (let d = 0; d <= limit; d++) {
    steps.push(reach.slice(zero - d - 1, zero + d + 2));
    for (let k = -d; k <= d; k += 2) {
      const added = k === -d || (k !== d && reach[zero + k - 1]! < reach[zero + k + 1]!);
      let x = d === 0 ? 0 : added ? reach[zero + k + 1]! : reach[zero + k - 1]! + 1;
      while (x < n && x - k < m && a[start + x] === b[start + x - k]) x++;
      reach[zero + k] = x;
      if (x >= n && x - k >= m) return backtrackEdits(steps, n, m, start);
    }
  }
  return [{ a0: start, a1: endA, b0: start, b1: endB }];
}

/** Walks the steps back from the end of both texts, and joins adjacent edits. */
function backtrackEdits(steps: Int32Array[], n: number, m: number, start: number): Change[] {
  const back: Change[] = [];
  let x = n;
  let y = m;
  for (let d = steps.length - 1; d > 0; d--) {
    const step = steps[d]!; // from diagonal -d-1 to d+1
    const k = x - y;
    const previousReach = (k: number) => step[k + d + 1]!;
    const added = k === -d || (k !== d && previousReach(k - 1) < previousReach(k + 1));
    const fromK = added ? k + 1 : k - 1;
    const fromX = previousReach(fromK);
    const fromY = fromX - fromK;
    const edit = { a0: start + fromX, a1: start + fromX + (added ? 0 : 1), b0: start + fromY, b1: start + fromY + (added ? 1 : 0) };
    const next = back[back.length - 1];
    if (next && next.a0 === edit.a1 && next.b0 === edit.b1) {
      next.a0 = edit.a0;
      next.b0 = edit.b0;
    } else {
      back.push(edit);
    }
    x = fromX;
    y = fromY;
  }
  return back.reverse();
}

/** A diff line: common to both texts, removed from the first, or added in the second. */
export interface Line {
  mark: ' ' | '-' | '+';
  text: string;
}

/** A run of unchanged lines that are hidden. */
export interface Gap {
  mark: '…';
  hidden: number;
}

/** Returns the diff of two texts, with at most contextLines unchanged lines before and after each change. */
export function unifiedDiff(a: readonly string[], b: readonly string[], contextLines = 3): (Line | Gap)[] {
  const out: (Line | Gap)[] = [];
  const pushContext = (from: number, to: number, first: boolean, last: boolean) => {
    const head = first ? 0 : contextLines;
    const tail = last ? 0 : contextLines;
    if (to - from <= head + tail + 1) {
      for (let i = from; i < to; i++) out.push({ mark: ' ', text: a[i]! });
      return;
    }
    for (let i = from; i < from + head; i++) out.push({ mark: ' ', text: a[i]! });
    out.push({ mark: '…', hidden: to - from - head - tail });
    for (let i = to - tail; i < to; i++) out.push({ mark: ' ', text: a[i]! });
  };
  let at = 0;
  const all = diffLines(a, b);
  all.forEach((c, i) => {
    pushContext(at, c.a0, i === 0, false);
    for (let i = c.a0; i < c.a1; i++) out.push({ mark: '-', text: a[i]! });
    for (let i = c.b0; i < c.b1; i++) out.push({ mark: '+', text: b[i]! });
    at = c.a1;
  });
  if (all.length > 0) pushContext(at, a.length, false, true);
  return out;
}
