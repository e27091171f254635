// The timeline: changes of health, services, members and servers, and the agent's log. It begins before the page was opened.
import { computed, signal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import type { Live } from '../api/rows.ts';
import { agentNow } from '../api/store.ts';
import { past, useChanges } from '../cluster/changes.ts';
import { ofLine, timeOf, type Entry } from '../cluster/timeline.ts';
import type { Act } from '../ui/acts.tsx';
import { keyOf, useKeys } from '../ui/keys.ts';
import { Notice } from '../ui/notice.tsx';
import { link, param, setParams } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { Signed } from '../ui/words.tsx';
import { copy } from '../ui/toast.tsx';

const levels = ['', 'trace', 'debug', 'info', 'warn', 'error'];

const columns: Column<Entry>[] = [
  { title: 'Time', text: e => timeOf(e.time), by: e => -e.time, cell: e => <time dateTime={new Date(e.time).toISOString()} title={new Date(e.time).toISOString()}>{timeOf(e.time)}</time>, width: '9ch', phone: 2 },
  { title: 'Kind', text: e => e.kind, width: '9ch' },
  { title: 'Object', text: e => e.object, width: 'minmax(12ch, 1fr)', fit: true, link: true, phone: 1 },
  { title: 'What', text: e => e.text, cell: e => <Signed of={e.health} text={e.text} />, width: 'minmax(20ch, 3fr)', phone: 3 },
];

function acts(rows: Entry[]): Act[] {
  const text = () => rows.map(e => [new Date(e.time).toISOString(), e.kind, e.object, e.text].join(' ')).join('\n');
  return rows.length === 0 ? [] : [{ action: 'copy', label: 'Copy', run: () => copy(text()) }];
}

/** The lines of the agent's log. They are a component of their own, because the topic depends on the level. */
function Log({ level, to }: { level: string; to(lines: ReadonlyMap<string, string>): void }) {
  const lines = useTopic(`log:${level}`);
  useEffect(() => lines.rows.subscribe(to), [lines]);
  return lines.state.value.kind === 'refused' ? <Notice of={lines} /> : null;
}

export default function Events() {
  const changes = useChanges();
  const level = param('log').value;
  const log = useMemo(() => signal<Entry[]>([]), []), held = useMemo(() => signal<ReadonlyMap<string, Entry> | undefined>(undefined), []);
  const shown = useMemo<Live<Entry>>(() => ({
    state: changes.state,
    rows: computed(() => held.value ?? new Map([...changes.list.value, ...log.value].map(e => [e.id, e]))),
  }), []);
  const pause = () => void (held.value = held.value ? undefined : shown.rows.value);
  const known = useMemo(() => new Map<string, Entry>(), [level]);
  const add = (lines: ReadonlyMap<string, string>) => {
    for (const key of known.keys()) if (!lines.has(key)) known.delete(key);
    for (const [key, line] of lines) if (!known.has(key)) known.set(key, ofLine(line, `log ${level} ${key}`, agentNow()));
    log.value = [...known.values()];
  };
  useKeys(action => {
    if (action === 'pause') return pause();
    if (action === 'log-level') return setParams({ log: levels[(levels.indexOf(level) + 1) % levels.length]! });
    return false;
  });
  return (
    <>
      {level && <Log level={level} to={add} key={level} />}
      <Table label="events" of={shown} columns={columns} sort="Time" problem={e => e.health === 'critical' || e.health === 'warning'} acts={acts}
        href={e => (e.to ? link(...e.to) : '')} none={`No changes in the last ${past.replace('h', ' hours')}.`}
        tools={<>
          <label>Log <select value={level} onChange={e => setParams({ log: e.currentTarget.value })}>{levels.map(l => <option key={l} value={l}>{l || 'off'}</option>)}</select></label>
          <button type="button" aria-pressed={!!held.value} onClick={pause}>{held.value ? 'Resume' : 'Pause'}{keyOf('pause') && <kbd>{keyOf('pause')}</kbd>}</button>
        </>} />
    </>
  );
}
