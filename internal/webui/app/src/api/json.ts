// JSON with exact integers. JSON.parse rounds integers above 2^53, such as KV flags, which would then be written back
// rounded.

const hasRawJSON = 'rawJSON' in JSON; // these browsers also pass a number's source text to revivers

/** Parses JSON. Integers that do not fit in a number become a bigint. */
export function parseJSON(text: string): any {
  // Most texts have no such integers, and a reviver makes parsing several times slower.
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  if (hasRawJSON) {
    return (JSON.parse as any)(text, (_: string, value: unknown, context?: { source?: string }) =>
      typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source ?? '') ? BigInt(context!.source!) : value);
  }
  JSON.parse(text); // reports errors with their original position
  const marked = text.replace(/"(?:[^"\\]|\\.)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g, m => (m.startsWith('"') ? m : `{"\\u0000":"${m}"}`));
  return JSON.parse(marked, (_, v) => {
    const digits = v?.['\0'];
    if (typeof digits !== 'string' || !/^-?\d+$/.test(digits)) return v;
    return Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits);
  });
}

/** Encodes JSON, indented by a number of spaces. A bigint is written as an integer. */
export function stringifyJSON(value: unknown, indent = 0): string {
  if (hasRawJSON) return JSON.stringify(value, (_, v) => (typeof v === 'bigint' ? (JSON as any).rawJSON(v.toString()) : v), indent);
  const text = JSON.stringify(value, (_, v) => (typeof v === 'bigint' ? `\0${v}` : v), indent);
  return text?.replace(/"\\u0000(-?\d+)"/g, '$1');
}
