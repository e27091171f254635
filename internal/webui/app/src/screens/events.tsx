// The timeline screen: health, service, member and server changes, including earlier ones, and the agent's log.
import { computed, signal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import type { LiveRows } from '../api/rows.ts';
import { agentNow } from '../api/store.ts';
import { historyPeriod, useChanges } from '../cluster/changes.ts';
import { entryFromLogLine, formatEntryTime, type TimelineEntry } from '../cluster/timeline.ts';
import type { Operation } from '../ui/operations.tsx';
import { shortcutFor, useShortcuts } from '../ui/shortcuts.ts';
import { LoadNotice } from '../ui/notice.tsx';
import { queryParam, screenURL, setQueryParams } from '../ui/router.ts';
import { Table, type Column } from '../ui/table.tsx';
import { HealthText } from '../ui/display.tsx';
import { copyToClipboard } from '../ui/toast.tsx';

const logLevels = ['', 'trace', 'debug', 'info', 'warn', 'error'];

const columns: Column<TimelineEntry>[] = [
  { title: 'Time', text: e => formatEntryTime(e.time), sortValue: e => -e.time, cell: e => <time dateTime={new Date(e.time).toISOString()} title={new Date(e.time).toISOString()}>{formatEntryTime(e.time)}</time>, width: '9ch', phoneSlot: 2 },
  { title: 'Kind', text: e => e.kind, width: '9ch' },
  { title: 'Object', text: e => e.object, width: 'minmax(12ch, 1fr)', fitContent: true, link: true, phoneSlot: 1 },
  { title: 'Message', text: e => e.text, cell: e => <HealthText health={e.health} text={e.text} />, width: 'minmax(20ch, 3fr)', phoneSlot: 3 },
];

function eventOperations(rows: TimelineEntry[]): Operation[] {
  const text = () => rows.map(e => [new Date(e.time).toISOString(), e.kind, e.object, e.text].join(' ')).join('\n');
  return rows.length === 0 ? [] : [{ action: 'copy', label: 'Copy', run: () => copyToClipboard(text()) }];
}

/** Watches the agent's log. It is a separate component because the topic depends on the level. */
function LogWatcher({ level, onLines }: { level: string; onLines(lines: ReadonlyMap<string, string>): void }) {
  const lines = useTopic(`log:${level}`);
  useEffect(() => lines.rows.subscribe(onLines), [lines]);
  return lines.state.value.kind === 'refused' ? <LoadNotice source={lines} /> : null;
}

export default function Events() {
  const changes = useChanges();
  const level = queryParam('log').value;
  const log = useMemo(() => signal<TimelineEntry[]>([]), []), frozen = useMemo(() => signal<ReadonlyMap<string, TimelineEntry> | undefined>(undefined), []);
  const shown = useMemo<LiveRows<TimelineEntry>>(() => ({
    state: changes.state,
    rows: computed(() => frozen.value ?? new Map([...changes.list.value, ...log.value].map(e => [e.id, e]))),
  }), []);
  const togglePause = () => void (frozen.value = frozen.value ? undefined : shown.rows.value);
  const known = useMemo(() => new Map<string, TimelineEntry>(), [level]);
  const onLogLines = (lines: ReadonlyMap<string, string>) => {
    for (const key of known.keys()) if (!lines.has(key)) known.delete(key);
    for (const [key, line] of lines) if (!known.has(key)) known.set(key, entryFromLogLine(line, `log ${level} ${key}`, agentNow()));
    log.value = [...known.values()];
  };
  useShortcuts(action => {
    if (action === 'pause') return togglePause();
    if (action === 'log-level') return setQueryParams({ log: logLevels[(logLevels.indexOf(level) + 1) % logLevels.length]! });
    return false;
  });
  return (
    <>
      {level && <LogWatcher level={level} onLines={onLogLines} key={level} />}
      <Table label="events" source={shown} columns={columns} sort="Time" isProblem={e => e.health === 'critical' || e.health === 'warning'} operations={eventOperations}
        href={e => (e.to ? screenURL(...e.to) : '')} emptyText={`No changes in the last ${historyPeriod.replace('h', ' hours')}.`}
        toolbar={<>
          <label>Log level <select value={level} onChange={e => setQueryParams({ log: e.currentTarget.value })}>{logLevels.map(l => <option key={l} value={l}>{l || 'off'}</option>)}</select></label>
          <button type="button" aria-pressed={!!frozen.value} onClick={togglePause}>{frozen.value ? 'Resume' : 'Pause'}{shortcutFor('pause') && <kbd>{shortcutFor('pause')}</kbd>}</button>
        </>} />
    </>
  );
}
