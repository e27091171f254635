/** A cell of a CSV file. Spreadsheets would compute a name such as "=cmd()" as a formula, so that it gets an apostrophe. */
function escapeCell(text: string): string {
  if (/^[=+@\t\r]|^-(?![\d.]+$)/.test(text)) text = `'${text}`;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Writes lines as CSV. */
export const formatCSV = (lines: string[][]): string => lines.map(line => line.map(escapeCell).join(',') + '\n').join('');
