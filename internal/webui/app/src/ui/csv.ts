/**
 * Escapes a CSV cell. A name such as "=cmd()" gets a leading apostrophe so that spreadsheets do not run it as a
 * formula.
 */
function escapeCell(text: string): string {
  if (/^[=+@\t\r]|^-(?![\d.]+$)/.test(text)) text = `'${text}`;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Formats rows as CSV. */
export const formatCSV = (lines: string[][]): string => lines.map(line => line.map(escapeCell).join(',') + '\n').join('');
