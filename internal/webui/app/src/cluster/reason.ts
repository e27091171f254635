// Summarizes check output for tables. The rules match those of the Go package health, which the dashboard uses; both
// are tested with the same outputs.
import type { Check } from '../api/types.ts';

const httpResponsePattern = /^HTTP [A-Z]+ \S+: (\d{3}[^\n]*?) Output: ?(.*)$/s;
const connectPrefix = /^(?:TCP connect|UDP connect|gRPC check|HTTP2 ping) \S+: /;
const requestPrefix = /^(?:[A-Z][a-z]+ "[^"]*"|(?:dial|read|write) (?:tcp|udp|unix)\S*(?: \S+)?|connect): /;

/**
 * Returns the reason for a check's status. Maintenance checks have no output: their notes hold the operator's reason.
 */
export function checkReason(c: Pick<Check, 'CheckID' | 'Output' | 'Notes'>): string {
  const maintenance = c.CheckID === '_node_maintenance' || c.CheckID.startsWith('_service_maintenance:');
  return summarizeOutput(maintenance ? c.Output || c.Notes : c.Output);
}

/** Summarizes a check's output in one line: "500 pool exhausted", "connection refused". */
export function summarizeOutput(output: string): string {
  output = output.trim();
  const inner = textAfterMarkers(output, 'Aliased check "', '" failing: ');
  if (inner) return summarizeOutput(inner);
  const end = textAfterMarkers(output, 'Captured ', ' bytes\n...\n');
  if (end !== undefined) output = end.slice(end.indexOf('\n') + 1); // its first line is incomplete
  let m = httpResponsePattern.exec(output);
  if (m) return reasonFromHTTPResponse(m[1]!, m[2]!);
  m = /^Timed out \((\S+)\) running check/.exec(output);
  if (m) return `timed out after ${addSpaceBeforeUnit(m[1]!)}`;
  if (output.startsWith('TTL expired')) return 'TTL expired';
  if (output.startsWith('Maintenance mode is enabled for this')) return 'no reason given';
  return reasonFromNetworkError(output) || reasonFromText(output);
}

/** Returns the text after the second marker; undefined unless the text begins with the first. */
function textAfterMarkers(text: string, first: string, second: string): string | undefined {
  const at = text.startsWith(first) ? text.indexOf(second, first.length) : -1;
  return at < 0 ? undefined : text.slice(at + second.length);
}

/** "1 s" for "1s"; "1m30s" stays as it is. */
const addSpaceBeforeUnit = (duration: string): string => duration.replace(/^([\d.]+)([a-zµ]+)$/, '$1 $2');

/** Returns the status code, and the body if it says more than the code. */
function reasonFromHTTPResponse(status: string, body: string): string {
  const [, code = '', text = ''] = /^(\S+) ?(.*)$/.exec(status) ?? [];
  let message = reasonFromText(body);
  for (const known of [code, text, 'page']) {
    const rest = message.slice(known.length);
    if (message.toLowerCase().startsWith(known.toLowerCase()) && (rest === '' || ' :-'.includes(rest[0]!))) message = rest.replace(/^[ :-]+/, '');
  }
  if (code === '404' && message.toLowerCase() === 'not found') message = ''; // "404 page not found"
  return `${code} ${message}`.trim();
}

/** Substrings of network errors, with the reasons that they map to. */
const networkErrors: [text: string, reason: string][] = [
  ['connection refused', 'connection refused'], ['actively refused', 'connection refused'], ['connection reset by peer', 'connection reset'], ['no such host', 'unknown host'],
  ['server misbehaving', 'DNS lookup failed'], ['no route to host', 'no route to host'], ['network is unreachable', 'network unreachable'],
  ['context deadline exceeded', 'no response'], ['i/o timeout', 'no response'], ['Client.Timeout exceeded', 'no response'], ['TLS handshake timeout', 'no response'],
  ['NOT_SERVING', 'not serving'],
];

/** Returns the reason in a network error, or '' if the output is not one. */
function reasonFromNetworkError(output: string): string {
  let rest = output.replace(connectPrefix, '');
  rest = textAfterMarkers(rest, 'rpc error: code = ', ' desc = ') ?? rest;
  for (let next; (next = rest.replace(requestPrefix, '')) !== rest;) rest = next;
  if (rest === output && !rest.startsWith('context deadline exceeded')) return ''; // a script's output may contain these words, too
  const reason = networkErrors.find(([text]) => rest.includes(text))?.[1];
  const within = reason === 'no response' && /no (?:answer|response) within (\S+)\)/.exec(output);
  if (reason) return within ? `${reason} in ${addSpaceBeforeUnit(within[1]!)}` : reason;
  if (rest === 'EOF' || rest === 'unexpected EOF') return 'connection closed';
  const certificate = rest.indexOf('x509: ');
  return certificate < 0 ? reasonFromText(rest) : rest.slice(certificate + 'x509: '.length);
}

/** Returns the line of the text that contains the reason. */
function reasonFromText(text: string): string {
  text = text.trim();
  text = reasonFromJSON(text) || text;
  text = /^<(?:!doctype|html|head).*?<title>\s*(.*?)\s*<\/title>/is.exec(text)?.[1] ?? text;
  const lines = text.split(/[\r\n]+/).filter(line => line.trim());
  let line = lines[0] ?? '';
  if (line.startsWith('Traceback (most recent call last)')) line = lines.at(-1)!; // the exception
  line = line.trim().replace(/\s+/g, ' ');
  return line.replace(/^(?:CRITICAL|WARNING|ERROR|FATAL)(?: - |: )\s*/, '') || line;
}

/** The JSON fields that usually contain the reason, best first. */
const messageFields = ['error', 'message', 'reason', 'detail', 'details', 'description', 'errors', 'title'];

function reasonFromJSON(text: string): string {
  if (!/^[{[]/.test(text)) return '';
  try {
    return findMessage(JSON.parse(text));
  } catch {
    return '';
  }
}

/**
 * Finds the message in a JSON value. An object without a known field may report the status of several components; the
 * longest string is then the most likely message.
 */
function findMessage(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'object' || value === null) return '';
  const fields = value as Record<string, unknown>;
  for (const key of Array.isArray(value) ? [] : messageFields) {
    const message = findMessage(fields[key]);
    if (message) return message;
  }
  return Object.keys(fields).sort().map(key => findMessage(fields[key])).reduce((a, b) => (b.length > a.length ? b : a), '');
}
