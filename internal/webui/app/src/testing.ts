// A minimal unit test runner. `make browser` runs the tests in Chromium; during development:
//   go run -C scripts/tools ./webui -tests | node --input-type=module -
import { stringifyJSON } from './api/json.ts';

const tests: { name: string; run(): unknown }[] = [];

/** Declares a test. It fails if run throws. */
export function test(name: string, run: () => unknown): void {
  tests.push({ name, run });
}

/** Throws unless both values have the same JSON encoding. */
export function assertEqual(got: unknown, want: unknown, label = ''): void {
  const [a, b] = [stringifyJSON(got), stringifyJSON(want)];
  if (a !== b) throw new Error(`${label ? `${label}: ` : ''}got ${a}, want ${b}`);
}

/** Returns a deterministic generator of integers below n. Mention the seed in failures. */
export function seededRandom(seed: number): (n: number) => number {
  return n => {
    seed = (seed + 0x6d2b79f5) | 0;
    let t = Math.imul(seed ^ (seed >>> 15), 1 | seed);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) % n;
  };
}

/**
 * Rejects if a result takes more than 10 seconds. Time in which the host stalls counts little: a late timer fires once.
 */
function withTimeout(result: unknown): Promise<unknown> {
  let left = 100, timer: ReturnType<typeof setInterval>;
  const limit = new Promise((_, fail) => {
    timer = setInterval(() => --left || fail(new Error('the test timed out')), 100);
  });
  return Promise.race([result, limit]).finally(() => clearInterval(timer));
}

/** Runs all tests and returns the failures. */
export async function runAll(): Promise<{ passed: number; failures: string[] }> {
  const failures: string[] = [];
  for (const t of tests) {
    try {
      await withTimeout(t.run());
    } catch (e) {
      failures.push(`${t.name}: ${(e as Error).stack ?? e}`);
    }
  }
  return { passed: tests.length - failures.length, failures };
}
