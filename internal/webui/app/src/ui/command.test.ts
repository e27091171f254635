import { assertEqual, test } from '../testing.ts';
import { commandForPath } from './command.ts';
import { escapeInvisible, formatPositionalArgs, shellQuote } from './display.tsx';

test('screens have the command of the dashboard', () => {
  for (const [path, want] of Object.entries({
    services: 'ctl catalog services -tags',
    'services/web': 'ctl dash services/web --once',
    'services/web/instances/n1/web-1': 'ctl dash services/web/n1/web-1 --once',
    "nodes/it's": `ctl dash 'nodes/it'\\''s' --once`,
    'kv/': 'ctl kv get -keys -separator=/',
    'kv/app/': 'ctl kv get -keys -separator=/ app/',
    'kv/app/name/edit': 'ctl kv get -detailed app/name',
    'services/web/calls': 'ctl dash mesh/web --once',
    'services/web/calls/db': 'ctl why web db',
    'acls/policies/1-2': 'ctl acl policy read -id 1-2',
    'acls/check': '',
    'config/mesh/mesh': 'ctl config read -kind mesh -name mesh',
    settings: '',
    constructor: '',
    'acls/constructor/1': '',
    'kv/-http-addr=evil/edit': 'ctl kv get -detailed -- -http-addr=evil',
  })) assertEqual(commandForPath(path.split('/')), want, path);
});

test('names cannot change a command that is pasted into a terminal', () => {
  assertEqual(shellQuote("it's"), `'it'\\''s'`);
  assertEqual(shellQuote('a\x03\nrm -rf ~\n'), `$'a\\x03\\x0arm -rf ~\\x0a'`);
  assertEqual(shellQuote("\x1b'\\"), `$'\\x1b\\'\\\\'`);
  assertEqual(formatPositionalArgs('web', '-token=x'), '-- web -token=x');
});

test('invisible characters are shown as codes, except within emoji', () => {
  for (const [text, want] of [
    ['pay\u202egnp', 'pay⟨U+202E⟩gnp'], ['a\u3164\u2800', 'a⟨U+3164⟩⟨U+2800⟩'], ['a\ufe0f', 'a⟨U+FE0F⟩'], ['👨‍👩‍👧 ❤️ 👍🏽', '👨‍👩‍👧 ❤️ 👍🏽'], ['👍\u200b', '👍⟨U+200B⟩'], ['line\n\tnext', 'line\n\tnext'],
  ] as const) assertEqual(escapeInvisible(text), want);
});
