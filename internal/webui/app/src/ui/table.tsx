// Tables of any length: only visible rows are in the page, and a row never moves away under the pointer or the focus.
import { Component, type ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { stringify } from '../api/json.ts';
import type { Live } from '../api/rows.ts';
import { lacking } from '../api/rights.ts';
import { Buttons, useActs, type Act } from './acts.tsx';
import { csv } from './csv.ts';
import { compile } from './filter.ts';
import { dialog, modal } from './dialog.tsx';
import { keyOf, useKeys } from './keys.ts';
import { Notice } from './notice.tsx';
import { go, param, setParams } from './router.ts';
import { plain } from './words.tsx';
import { copy } from './toast.tsx';

export interface Column<Row> {
  /** Heading; also the name in filters (`tags:v1`) and in the address. */
  title: string;
  /** Text for the filter, for sorting, and for display without `cell`. */
  text(row: Row): string;
  /** What is shown, if it is more than the text. */
  cell?(row: Row): ComponentChildren;
  /** Value for sorting, if the text does not order correctly. Larger values of health are worse, and first. */
  by?(row: Row): number | string;
  /** Width as a track of a CSS grid; the default is minmax(8ch, 1fr). */
  width?: string;
  /** For names: as wide as they are, if there is room. It stays so while rows change. `width` is the least. */
  fit?: boolean;
  /** Aligns to the right: numbers. */
  right?: boolean;
  /** Changes all the time, so that changes are not highlighted. */
  measured?: boolean;
  /** Only shown with more columns (key w). */
  wide?: boolean;
  /** Contains the link to the address that the row opens; the default is the first column. */
  link?: boolean;
  /**
   * Place on a telephone, where a row has two lines: 1 and 2 in the first, 3 and 4 in the second. If no column has one, the first four
   * columns are shown. Without a fourth, the third has the whole line.
   */
  phone?: 1 | 2 | 3 | 4;
}

export interface TableProps<Row> {
  /** Name for screen readers and in counts, in the plural: "services". */
  label: string;
  of: Live<Row>;
  columns: Column<Row>[];
  /** Title of the column by which rows are sorted at first; with a minus in reverse order. The default is the first column. */
  sort?: string;
  /** The address that a row opens; '' if it opens none. */
  href?(row: Row): string;
  /** Acts for the selected row, or for all marked ones. */
  acts?(rows: Row[]): Act[];
  /** Rows that remain with "only problems" (key !). */
  problem?(row: Row): boolean;
  /** The row that is selected after another one, which was at a position, has disappeared; '' is none. The default is the next one. */
  next?(gone: string, keys: readonly string[], at: number): string;
  /** The row that is selected when the list gets the focus; the default is the first one. */
  first?: string;
  /** False hides the number of rows, for rows that are not all what the label says. */
  counted?: boolean;
  /** Shown if there are no rows at all: "No services are registered." */
  none: string;
  /** For screens with several tables: begins the names of this one's parameters in the address. */
  id?: string;
  /** New rows appear in their place at once, for rows that only users move: branches of a tree. */
  placed?: boolean;
  /** The number of rows that are shown until the user asks for all. */
  most?: number;
  /** Buttons at the end of the line of the filter, for acts that need no row. */
  tools?: ComponentChildren;
}

/** "1 policy", "2 policies". */
const counted = (n: number, label: string): string => `${n} ${n === 1 ? label.replace(/ies$/, 'y').replace(/([^s])s$/, '$1') : label}`;

/** The classes of cells that determine their places on a telephone. */
function places(columns: Column<any>[]): string[] {
  const own = columns.some(c => c.phone), place = (c: Column<any>, i: number) => (own ? c.phone : i < 4 && i + 1);
  const whole = !columns.some((c, i) => place(c, i) === 4);
  return columns.map((c, i) => (!place(c, i) ? 'off' : place(c, i) === 3 && whole ? 'p3 whole' : `p${place(c, i)}`));
}

/** The track of a column in the grid. */
function track<Row>(c: Column<Row>, rows: Iterable<Row>): string {
  if (!c.fit) return c.width ?? 'minmax(8ch, 1fr)';
  const lengths = Array.from(rows, row => c.text(row).length).sort((a, b) => a - b);
  const usual = Math.max(c.title.length + 2, lengths[Math.floor(lengths.length * 0.98)] ?? 0) + 1; // a few may be much longer
  const least = Number(/\d+/.exec(c.width ?? '')?.[0] ?? 12);
  return `minmax(${Math.min(least, usual)}ch, min(${usual}ch, 24vw))`;
}

/** The selected rows by place in the history: on the way back the same row is selected again. */
const chosenAt = new Map<string, string>();

const rest = 2000; // ms without pointer or key after which rows may move again

/** Natural order as plain strings: numbers in names by value. */
const natural = (s: string) => s.toLowerCase().replace(/\d+/g, n => n.padStart(12, '0'));

export function Table<Row extends object>(p: TableProps<Row>) {
  const name = (s: string) => (p.id ? `${p.id}-${s}` : s);
  const filter = param(name('filter')).value, sorted = param(name('sort')).value || p.sort || p.columns[0]!.title;
  const wide = param(name('wide')).value === '1', problems = param(name('problems')).value === '1';
  const set = (key: string, value: string) => setParams({ [name(key)]: value });
  const reverse = sorted.startsWith('-'), by = p.columns.find(c => c.title === sorted.replace(/^-/, '')) ?? p.columns[0]!;
  const columns = p.columns.filter(c => wide || !c.wide);
  const rows = p.of.rows.value;

  // Rows in their ideal order.
  const values = useRef({ by: '', of: new WeakMap<Row, string | number>() });
  if (values.current.by !== by.title) values.current = { by: by.title, of: new WeakMap() };
  const order = useRef<string[]>([]);
  const all = useMemo(() => {
    const known = values.current.of;
    const value = (row: Row) => {
      let v = known.get(row);
      if (v === undefined) known.set(row, (v = by.by ? by.by(row) : natural(by.text(row))));
      return v;
    };
    // Sorting starts from the previous order: that is much faster after a change of few rows.
    const keys = order.current.filter(key => rows.has(key));
    if (keys.length < rows.size) {
      const before = new Set(keys);
      for (const key of rows.keys()) if (!before.has(key)) keys.push(key);
    }
    const sign = reverse ? -1 : 1;
    const list = keys.map(key => ({ key, row: rows.get(key)!, value: value(rows.get(key)!) }));
    list.sort((a, b) => (a.value < b.value ? -sign : a.value > b.value ? sign : a.key < b.key ? -1 : 1));
    order.current = list.map(r => r.key);
    return list;
  }, [rows, by.title, reverse]);
  const ideal = useMemo(() => {
    const matches = compile(filter, p.columns);
    const shown = matches || problems ? all.filter(({ row }) => (!problems || !p.problem || p.problem(row)) && (!matches || matches(row))) : all;
    return shown.map(r => r.key);
  }, [all, filter, problems]);

  // While someone points at the table or moves in it, rows keep their places.
  const aimed = useRef(0), placed = useRef({ keys: ideal, view: '', last: new Map<string, Row>() });
  const [, settle] = useState(0);
  const view = `${filter}\n${sorted}\n${problems}`;
  const resting = p.placed || Date.now() - aimed.current >= rest || placed.current.view !== view;
  if (resting) placed.current.keys = ideal;
  else {
    const now = new Set(ideal), before = new Set(placed.current.keys);
    placed.current.keys = [...placed.current.keys.filter(k => now.has(k) || placed.current.last.has(k)), ...ideal.filter(k => !before.has(k))];
  }
  placed.current.view = view;
  const limited = !!p.most && !filter && !problems && param(name('all')).value !== '1' && placed.current.keys.length > p.most;
  const keys = limited ? placed.current.keys.slice(0, p.most) : placed.current.keys;
  const last = placed.current.last;
  const moved = !resting && (placed.current.keys.length !== ideal.length || placed.current.keys.some((k, i) => k !== ideal[i]));
  useEffect(() => {
    if (!moved) return;
    const timer = setTimeout(() => settle(n => n + 1), Math.max(50, aimed.current + rest - Date.now() + 10));
    return () => clearTimeout(timer);
  });

  const here = useRef(`${history.state ?? 0} ${location.pathname} ${p.id ?? ''}`).current, returned = useRef(chosenAt.has(here));
  const [selected, select] = useState(() => chosenAt.get(here));
  // Not useEffect: that never runs if the row is opened before the next frame.
  useLayoutEffect(() => void (selected !== undefined && chosenAt.set(here, selected)), [selected]);
  const [chosen, mark] = useState<ReadonlySet<string>>(new Set());
  const marked = chosen.size === 0 ? chosen : new Set([...chosen].filter(key => rows.has(key)));
  useEffect(() => {
    if (marked.size < chosen.size) mark(marked); // a row that returns is not marked again
  });
  const at = selected === undefined ? -1 : keys.indexOf(selected);
  const previous = useRef(0);
  if (at >= 0) previous.current = at;
  else if (selected && keys.length > 0) select(p.next ? p.next(selected, keys, previous.current) : keys[Math.min(previous.current, keys.length - 1)]); // it is gone

  const grid = useRef<HTMLDivElement>(null), body = useRef<HTMLDivElement>(null);
  const [seen, setSeen] = useState(() => ({ from: 0, to: Math.ceil(innerHeight / 28), height: 28 }));
  useLayoutEffect(() => {
    const scroller = grid.current!.closest('main')!;
    const measure = () => {
      const height = parseFloat(getComputedStyle(grid.current!).getPropertyValue('--row')) || 28;
      const top = scroller.getBoundingClientRect().top - body.current!.getBoundingClientRect().top;
      const first = Math.max(0, Math.floor(top / height)), end = Math.ceil((top + scroller.clientHeight) / height);
      // A few rows more are drawn, so that most scrolling needs no drawing.
      setSeen(s => (s.from <= first && s.to >= end && s.height === height ? s : { from: Math.max(0, first - 10), to: end + 10, height }));
    };
    // The observer calls measure before the first painting, when the layout is known.
    const resized = new ResizeObserver(measure);
    resized.observe(scroller);
    resized.observe(grid.current!);
    scroller.addEventListener('scroll', measure, { passive: true });
    return () => (resized.disconnect(), scroller.removeEventListener('scroll', measure));
  }, []);

  const move = (to: number) => {
    aimed.current = Date.now();
    if (keys.length === 0) return;
    to = Math.max(0, Math.min(keys.length - 1, to));
    select(keys[to]);
    grid.current!.focus({ preventScroll: true });
    const scroller = grid.current!.closest('main')!, box = scroller.getBoundingClientRect();
    const top = body.current!.getBoundingClientRect().top + to * seen.height, head = body.current!.previousElementSibling!.clientHeight;
    if (top < box.top + head) scroller.scrollTop += top - box.top - head - (to === 0 ? 1000 : 0);
    else if (top + seen.height > box.bottom) scroller.scrollTop += top + seen.height - box.bottom;
  };
  useEffect(() => {
    if (!returned.current || keys.length === 0) return;
    returned.current = false;
    if (selected && document.activeElement?.contains(grid.current)) move(at);
  });
  const current = selected === undefined ? undefined : rows.get(selected);
  const targets = marked.size > 0 ? keys.filter(k => marked.has(k)).flatMap(k => rows.get(k) ?? []) : current ? [current] : [];
  const list = useRef<HTMLElement>(null);
  const acts = p.acts && targets.length > 0 ? p.acts(targets) : [];
  // Buttons that appear only with a selected row would be hard to find. These are those of the last row: most lists begin with problems.
  const idle = p.acts && targets.length !== 1 && acts.length === 0 ? p.acts(keys.slice(-1).flatMap(k => rows.get(k) ?? [])).map(a => ({ ...a, blocked: `select one of the ${p.label} first` })) : [];
  const arrange = {
    sort: () => set('sort', columns[(columns.indexOf(by) + 1) % columns.length]!.title),
    reverse: () => set('sort', (reverse ? '' : '-') + by.title),
    wide: () => set('wide', wide ? '' : '1'),
  };
  const more = p.columns.some(c => c.wide);
  // The palette offers them, too: there are no buttons for them, and keys of a single character can be off.
  useActs([
    ...acts,
    ...(columns.length > 1 ? [{ action: 'sort', label: 'Sort by the next column', run: arrange.sort }, { action: 'reverse', label: 'Reverse the order', run: arrange.reverse }] as Act[] : []),
    ...(more ? [{ action: 'wide', label: wide ? 'Show fewer columns' : 'Show more columns', run: arrange.wide } as Act] : []),
    ...(current ? [{ action: 'json', label: 'Show the row as JSON', run: () => showRow(current) } as Act] : []),
    { action: 'save', label: 'Export the list…', yields: true, run: () => save(p.label, columns, keys.flatMap(k => rows.get(k) ?? [])) },
  ], list);

  const search = useRef<HTMLInputElement>(null);
  useKeys((action, e) => {
    const focus = document.activeElement;
    if (focus !== grid.current && focus?.closest('[role=grid]')) return false; // another table's
    const page = Math.max(1, Math.floor(grid.current!.closest('main')!.clientHeight / seen.height) - 2);
    switch (action) {
      case 'up': return void move(at - 1);
      case 'down': return void move(at + 1);
      case 'page-up': return void move(at - page);
      case 'page-down': return void move(at + page);
      case 'first': return void move(0);
      case 'last': return void move(keys.length - 1);
      case 'open':
        const to = current && p.href?.(current);
        if (focus?.matches('a, button, summary') || !to) return false;
        return void go(to);
      case 'mark':
        if (!p.acts || selected === undefined || focus?.matches('a, button, summary')) return false;
        mark(flip(marked, selected));
        return void move(at + 1);
      case 'filter': return void search.current?.focus();
      case 'problems': return p.problem ? set('problems', problems ? '' : '1') : false;
      case 'sort': return columns.length > 1 && arrange.sort();
      case 'reverse': return arrange.reverse();
      case 'wide': return more && arrange.wide();
      case 'json': return current ? showRow(current) : false;
      case 'back':
        if (marked.size > 0) return mark(new Set());
        if (filter) return set('filter', '');
        return false;
    }
    void e;
    return false;
  });

  // Screen readers hear one sentence for many changes.
  const spoken = useRef({ rows, at: 0, changed: new Set<string>() }), [news, setNews] = useState('');
  useEffect(() => {
    const s = spoken.current, before = s.rows;
    s.rows = rows;
    if (before.size === 0 || before === rows || p.of.state.value.kind !== 'live') return;
    for (const [key, row] of rows) if (before.get(key) !== row) s.changed.add(key);
    for (const key of before.keys()) if (!rows.has(key)) s.changed.add(key);
    const timer = setTimeout(() => {
      s.at = Date.now();
      setNews(`${s.changed.size} ${p.label} changed`);
      s.changed.clear();
    }, Math.max(500, s.at + 5000 - Date.now()));
    return () => clearTimeout(timer);
  }, [rows]);

  // Without permission there may be rows: "0 services" would be wrong.
  const known = rows.size > 0 || (p.of.state.value.kind === 'live' && lacking(p.of.needs ?? [])?.length === 0), old = p.of.state.value.kind === 'lost' && rows.size > 0;
  const shown = keys.slice(seen.from, seen.to);
  const tracks = useMemo(() => columns.map(c => track(c, rows.values())).join(' '), [rows.size > 0, p.of.state.value.kind === 'loading', columns.length, p.columns]);
  const id = `${p.id ?? 'table'}-row-`;
  for (const key of shown) if (rows.has(key)) last.set(key, rows.get(key)!);
  if (resting) for (const key of last.keys()) if (!rows.has(key)) last.delete(key);

  return (
    <section ref={list} class={`list ${p.of.state.value.kind}`}>
      <div class="tools">
        <input ref={search} type="search" placeholder={`Filter: word !not ${p.columns[0]!.title.toLowerCase()}:word`} aria-label={`Filter ${p.label}`} aria-keyshortcuts="/" value={filter} spellcheck={false}
          title="word  !not  ~fuzzy  column:word  /pattern/"
          onInput={e => set('filter', e.currentTarget.value)}
          onKeyDown={e => {
            if (e.key === 'Enter' || e.key === 'ArrowDown') (e.preventDefault(), e.stopPropagation(), move(0));
            if (e.key === 'Escape') (e.stopPropagation(), filter ? set('filter', '') : grid.current!.focus());
          }} />
        {p.problem && <button type="button" aria-pressed={problems} onClick={() => set('problems', problems ? '' : '1')}>Problems{keyOf('problems') && <kbd>!</kbd>}</button>}
        <span class="count">{known && p.counted !== false && (ideal.length === rows.size ? counted(rows.size, p.label) : `${ideal.length} of ${counted(rows.size, p.label)}`)}{marked.size > 0 && `, ${marked.size} marked`}</span>
        {old && <Notice of={p.of} />}
        {acts.length + idle.length > 0 && <span class="acts"><Buttons acts={acts.length > 0 ? acts : idle} /></span>}
        {p.tools && <span class="end">{p.tools}</span>}
      </div>
      <span class="hidden" role="status">{news}</span>
      {!old && <Notice of={p.of} none={p.none} />}
      {rows.size > 0 && ideal.length === 0 && keys.length === 0 && (
        <p class="notice">No {p.label} match{problems ? ': no problems' : ''}. <button type="button" onClick={() => setParams({ [name('filter')]: '', [name('problems')]: '' })}>Show all {rows.size}</button></p>
      )}
      <div ref={grid} role="grid" aria-label={p.label} aria-rowcount={keys.length + 1} aria-multiselectable={!!p.acts} tabIndex={0} class={columns.length > 2 ? 'table' : 'table short'}
        aria-activedescendant={at >= seen.from && at < seen.to ? id + at : undefined} hidden={keys.length === 0}
        style={{ '--tracks': tracks }}
        onFocus={() => !modal() && select(now => now ?? (!p.first ? keys[0] : rows.has(p.first) ? p.first : undefined))}
        onPointerMove={() => (aimed.current = Date.now())} onPointerLeave={() => (aimed.current = 0)}>
        <div role="row" aria-rowindex={1} class="head">
          {columns.map(c => (
            <div role="columnheader" key={c.title} class={c.right ? 'right' : ''} aria-sort={c === by ? (reverse ? 'descending' : 'ascending') : 'none'}
              onClick={() => set('sort', (c === by && !reverse ? '-' : '') + c.title)}>
              {c.title}{c === by && <span aria-hidden="true">{reverse ? ' ↓' : ' ↑'}</span>}
            </div>
          ))}
        </div>
        <div ref={body} role="rowgroup" style={{ height: `${keys.length * seen.height}px` }}>
          {shown.map((key, i) => {
            const row = rows.get(key) ?? last.get(key)!, n = seen.from + i;
            return (
              <Line key={key} id={id + n} row={row} n={n} top={n * seen.height} columns={columns} wide={wide} href={p.href} gone={!rows.has(key)}
                selected={key === selected} marked={marked.has(key)} select={() => (select(key), (aimed.current = Date.now()))} />
            );
          })}
        </div>
      </div>
      {limited && <button type="button" class="more" onClick={() => set('all', '1')}>Show all {counted(ideal.length, p.label)}</button>}
    </section>
  );
}

/** Shows a row as the agent sent it. */
function showRow(row: object): void {
  const text = stringify(row, 2);
  void dialog('JSON', () => <>
    <pre class="source" tabIndex={0}>{plain(text)}</pre>
    <footer><button type="button" autoFocus onClick={() => void copy(text)}>Copy</button></footer>
  </>);
}

/** Offers the rows as a file. */
async function save<Row>(label: string, columns: Column<Row>[], rows: Row[]): Promise<void> {
  const format = await dialog<'csv' | 'json'>(`Export the list of ${label}`, close => (
    <footer>
      <button type="button" onClick={() => close()}>Cancel</button>
      <button type="button" onClick={() => close('json')}>JSON</button>
      <button type="button" class="main" autoFocus onClick={() => close('csv')}>CSV</button>
    </footer>
  ));
  if (!format) return;
  const text = format === 'json' ? stringify(rows)
    : csv([columns.map(c => c.title), ...rows.map(r => columns.map(c => c.text(r)))]);
  const a = document.createElement('a');
  a.href = URL.createObjectURL(new Blob([text], { type: format === 'json' ? 'application/json' : 'text/csv' }));
  a.download = `${label.replaceAll(' ', '-')}.${format}`;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 10_000);
}

function flip(set: ReadonlySet<string>, key: string): ReadonlySet<string> {
  const next = new Set(set);
  if (!next.delete(key)) next.add(key);
  return next;
}

interface LineProps<Row> {
  id: string;
  row: Row;
  n: number;
  top: number;
  columns: Column<Row>[];
  wide: boolean;
  href?(row: Row): string;
  gone: boolean;
  selected: boolean;
  marked: boolean;
  select(): void;
}

/** A row, drawn again only if it changed. */
class Line<Row extends object> extends Component<LineProps<Row>> {
  override shouldComponentUpdate(next: LineProps<Row>): boolean {
    const now = this.props;
    return next.row !== now.row || next.top !== now.top || next.n !== now.n || next.wide !== now.wide || next.columns.length !== now.columns.length ||
      next.gone !== now.gone || next.selected !== now.selected || next.marked !== now.marked;
  }

  /** Highlights the cells whose text has changed. */
  override componentDidUpdate(before: LineProps<Row>): void {
    const { row, columns } = this.props;
    if (before.row === row || matchMedia('(prefers-reduced-motion: reduce)').matches) return;
    const cells = document.getElementById(this.props.id)?.children;
    columns.forEach((c, i) => {
      if (cells?.[i] && !c.measured && c.text(before.row) !== c.text(row)) cells[i].animate([{ background: 'var(--changed)' }, { background: 'transparent' }], 1200);
    });
  }

  override render({ id, row, n, top, columns, href, gone, selected, marked, select }: LineProps<Row>) {
    const to = href?.(row), linked = Math.max(0, columns.findIndex(c => c.link)), at = places(columns);
    // Pressing selects: until the click, the buttons for the selection may have moved the rows.
    return (
      <div role="row" id={id} aria-rowindex={n + 2} aria-selected={selected || marked} class={`line${selected ? ' selected' : ''}${marked ? ' marked' : ''}${gone ? ' gone' : ''}`}
        style={{ transform: `translateY(${top}px)` }} onPointerDown={select} onClick={select} onDblClick={() => to && void go(to)}>
        {columns.map((c, i) => {
          const content = c.cell ? c.cell(row) : plain(c.text(row));
          return <div role="gridcell" key={c.title} class={c.right ? `right ${at[i]}` : at[i]}>{i === linked && to ? <a href={to} tabIndex={-1}>{content}</a> : content}</div>;
        })}
      </div>
    );
  }
}
