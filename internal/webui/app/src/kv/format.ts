// Document formats in KV values: guessed from the key and content, and checked while typing.
export type Format = 'JSON' | 'YAML' | 'HCL' | 'TOML' | 'text';

export const formats: readonly Format[] = ['JSON', 'YAML', 'HCL', 'TOML', 'text'];

/** Returns the format that the key's extension declares, or else the one that its value resembles. */
export function guessFormat(key: string, text: string): Format {
  const extension = /\.(json|ya?ml|hcl|tf|nomad|toml|txt|md|conf|ini|properties)$/i.exec(key)?.[1]?.toLowerCase();
  switch (extension) {
    case undefined:
      break;
    case 'json':
      return 'JSON';
    case 'yml':
    case 'yaml':
      return 'YAML';
    case 'hcl':
    case 'tf':
    case 'nomad':
      return 'HCL';
    case 'toml':
      return 'TOML';
    default:
      return 'text';
  }
  const head = text.slice(0, 4096);
  // An object begins with a name or ends at once, a list with a value: "{{ template }}" and "[section]" are not JSON.
  if (/^\s*(\{\s*(["}]|$)|\[\s*([\[{"\]\d-]|true|false|null|$))/.test(head) && !/^\s*\[+[\w."-]+\]+\s*(#.*)?\n\s*[\w"]/.test(head))
    return 'JSON';
  const lines = head.split('\n').filter(l => l.trim() !== '' && !/^\s*(#|\/\/)/.test(l));
  if (/^---(\s|$)/.test(head)) return 'YAML';
  if (lines.some(l => /^\s*\[\[?[\w."-]+\]\]?\s*$/.test(l)) && lines.some(l => /^\s*[\w."-]+\s*=\s*\S/.test(l))) return 'TOML';
  if (lines.some(l => /^\s*[\w-]+(\s+"[^"]*")*\s*\{\s*$/.test(l)) && lines.some(l => /^\s*\}\s*$/.test(l))) {
    return lines.some(l => /^\s*[\w-]+\s*=\s*\S/.test(l)) || lines.some(l => /^\s*[\w-]+\s+"[^"]*"\s*\{/.test(l)) ? 'HCL' : 'text';
  }
  const yaml = lines.filter(l => /^\s*(- )?[\w."/-]+:(\s|$)/.test(l) || /^\s*- \S/.test(l));
  if (lines.length > 1 && yaml.length === lines.length) return 'YAML';
  return 'text';
}

/** A document's first syntax error. Lines and columns start at 1. */
export interface ParseError {
  line: number;
  column: number;
  text: string;
}

/**
 * Returns a document's first syntax error, or null. JSON is parsed completely. For the other formats only quotes,
 * brackets and tabs are checked, to avoid false positives.
 */
export function checkSyntax(format: Format, text: string): ParseError | null {
  if (text.trim() === '') return null;
  switch (format) {
    case 'JSON':
      return checkJSON(text);
    case 'YAML':
      return checkYAML(text);
    case 'HCL':
    case 'TOML':
      return checkBrackets(format, text);
    default:
      return null;
  }
}

/** Returns an error with the line and column of an offset in the text. */
function parseErrorAt(text: string, at: number, message: string): ParseError {
  const before = text.slice(0, at);
  const begin = before.lastIndexOf('\n') + 1;
  let line = 1;
  for (let i = before.indexOf('\n'); i >= 0; i = before.indexOf('\n', i + 1)) line++;
  return { line, column: [...before.slice(begin)].length + 1, text: message };
}

/** Gives the same result in all browsers, whose own messages differ and often lack a position. */
function checkJSON(text: string): ParseError | null {
  try {
    JSON.parse(text);
    return null;
  } catch {
    // The position is found below.
  }
  let at = 0;
  const fail = (message: string, where = at): never => {
    throw parseErrorAt(text, where, message);
  };
  const skipSpace = () => {
    while (at < text.length && ' \t\n\r'.includes(text[at]!)) at++;
  };
  const describeCurrent = () => (at < text.length ? JSON.stringify(String.fromCodePoint(text.codePointAt(at)!)) : 'end of input');
  const scanString = () => {
    const from = at++;
    for (; text[at] !== '"'; at++) {
      if (at >= text.length || text[at] === '\n') fail('unterminated string', from);
      if (text.charCodeAt(at) < 0x20) fail('unescaped control character in string');
      if (text[at] !== '\\') continue;
      at++;
      if (text[at] === 'u' && /^[\da-fA-F]{4}$/.test(text.slice(at + 1, at + 5))) at += 4;
      else if (!text[at] || !'"\\/bfnrt'.includes(text[at]!)) fail('unknown escape sequence', at - 1);
    }
    at++;
  };
  // An explicit stack instead of recursion, because a document may be nested deeper than the call stack allows.
  const open: string[] = [];
  const scanValue = (): boolean => {
    skipSpace();
    const c = text[at];
    if (c === '{' || c === '[') {
      open.push(c);
      at++;
      skipSpace();
      if (text[at] === (c === '{' ? '}' : ']')) {
        at++;
        open.pop();
        return true;
      }
      if (c === '{') scanName();
      return false;
    }
    if (c === '"') {
      scanString();
      return true;
    }
    const word = /^(true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?)(?![\w.+-])/.exec(text.slice(at, at + 400));
    if (!word) fail(c === "'" ? 'strings must use double quotes' : `expected a value, found ${describeCurrent()}`);
    at += word![0].length;
    return true;
  };
  const scanName = () => {
    skipSpace();
    if (text[at] !== '"') fail(text[at] === '}' ? 'trailing comma before }' : `expected a double-quoted property name, found ${describeCurrent()}`);
    scanString();
    skipSpace();
    if (text[at] !== ':') fail(`expected a colon after the property name, found ${describeCurrent()}`);
    at++;
  };
  try {
    let complete = scanValue();
    for (;;) {
      if (!complete) {
        complete = scanValue();
        continue;
      }
      skipSpace();
      const inside = open[open.length - 1];
      if (!inside) {
        if (at < text.length) fail(`expected end of input, found ${describeCurrent()}`);
        return null;
      }
      const close = inside === '{' ? '}' : ']';
      if (text[at] === close) {
        at++;
        open.pop();
      } else if (text[at] === ',') {
        at++;
        skipSpace();
        if (text[at] === close) fail(`trailing comma before ${close}`);
        if (inside === '{') scanName();
        complete = false;
      } else {
        fail(`expected a comma or ${close}, found ${describeCurrent()}`);
      }
    }
  } catch (e) {
    if (e instanceof Error) throw e;
    return e as ParseError;
  }
}

function checkYAML(text: string): ParseError | null {
  let at = 0;
  let block = -1; // indentation of the line that began a block scalar, in which anything is allowed
  for (const line of text.split('\n')) {
    const indent = /^ */.exec(line)![0].length;
    const blank = line.trim() === '';
    if (!blank && block >= 0 && indent <= block) block = -1;
    if (!blank && block < 0) {
      if (line[indent] === '\t' && !/^[\t ]*[#\]}"']/.test(line) && /^[\t ]*(- |[\w."/-]+:(\s|$))/.test(line)) {
        return parseErrorAt(text, at + indent, 'YAML does not allow tabs in indentation');
      }
      if (/(^|[:\-]\s+)[|>][+-]?\d?[+-]?\s*(#.*)?$/.test(line)) block = indent;
    }
    at += line.length + 1;
  }
  return null;
}

/** Finds unclosed strings and mismatched brackets outside of comments and multiline strings. */
function checkBrackets(format: 'HCL' | 'TOML', text: string): ParseError | null {
  const open: { bracket: string; at: number }[] = [];
  const closing: Record<string, string> = { '}': '{', ']': '[', ')': '(' };
  for (let at = 0; at < text.length; at++) {
    const c = text[at]!;
    const peek = (n: number) => text.slice(at, at + n);
    if (c === '#' || (format === 'HCL' && peek(2) === '//')) {
      at = indexOrEnd(text, '\n', at);
    } else if (format === 'HCL' && peek(2) === '/*') {
      const to = text.indexOf('*/', at + 2);
      if (to < 0) return parseErrorAt(text, at, 'unterminated comment');
      at = to + 1;
    } else if (format === 'HCL' && peek(2) === '<<') {
      const word = /^<<[-~]?\s*"?(\w+)"?[^\n]*\n/.exec(text.slice(at, at + 200));
      if (!word) continue;
      const close = new RegExp(`^[ \\t]*${word[1]}[ \\t]*$`, 'm');
      const body = text.slice(at + word[0].length);
      const found = close.exec(body);
      if (!found) return parseErrorAt(text, at, `unterminated heredoc: expected ${word[1]} on its own line`);
      at += word[0].length + found.index + found[0].length - 1;
    } else if (format === 'TOML' && (peek(3) === '"""' || peek(3) === "'''")) {
      const to = text.indexOf(peek(3), at + 3);
      if (to < 0) return parseErrorAt(text, at, 'unterminated multiline string');
      at = to + 2;
      while (text[at + 1] === c) at++;
    } else if (c === '"' || (format === 'TOML' && c === "'")) {
      const from = at;
      let braces = 0; // inside HCL's ${…}, strings may contain quotes
      for (at++; at < text.length && text[at] !== '\n'; at++) {
        if (text[at] === '\\' && c === '"') at++;
        else if (format === 'HCL' && (text[at] === '$' || text[at] === '%') && text[at + 1] === '{') braces++;
        else if (braces > 0 && text[at] === '}') braces--;
        else if (text[at] === c && braces === 0) break;
      }
      if (text[at] !== c) return parseErrorAt(text, from, 'unterminated string');
    } else if (c === '{' || c === '[' || c === '(') {
      open.push({ bracket: c, at });
    } else if (closing[c]) {
      const last = open.pop();
      if (!last) return parseErrorAt(text, at, `${c} without a matching ${closing[c]}`);
      if (last.bracket !== closing[c])
        return parseErrorAt(text, at, `${c} does not match ${last.bracket} on line ${parseErrorAt(text, last.at, '').line}`);
    }
  }
  const last = open.pop();
  return last ? parseErrorAt(text, last.at, `unclosed ${last.bracket}`) : null;
}

function indexOrEnd(text: string, needle: string, from: number): number {
  const to = text.indexOf(needle, from);
  return to < 0 ? text.length : to;
}

/** Indents JSON without changing any number. Returns null if the text is not JSON. */
export function indentJSON(text: string): string | null {
  if (checkJSON(text)) return null;
  let out = '';
  let depth = 0;
  const newline = () => `\n${'  '.repeat(depth)}`;
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === '}' || token === ']') {
      depth--;
      out = /[{[]$/.test(out.trimEnd()) ? out.trimEnd() + token : out + newline() + token;
      continue;
    }
    if (/[{[]\s*$/.test(out.slice(-1)) && depth > 0) out += newline();
    if (token === '{' || token === '[') depth++;
    out += token === ',' ? `,${newline()}` : token === ':' ? ': ' : token;
  }
  return out;
}
