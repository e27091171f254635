// The hub reads one change stream for all tabs. It runs in the SharedWorker, or in the tab if there are none.
import { parse } from './json.ts';
import type { State } from './rows.ts';

/** A topic that a tab shows. */
export interface Want {
  dc: string;
  token: string;
  topic: string;
  /** That of the rows that the tab still holds from an earlier visit. */
  version?: number;
}

/** Message of a tab: everything that it shows now. It is repeated, because a worker does not notice that a tab has crashed. */
export interface FromTab {
  api: string;
  want: Want[];
}

/** Changes of one topic. */
export interface Change {
  want: Want;
  /** True if `put` contains all rows. */
  full?: boolean;
  put: [key: string, row: unknown][];
  del: string[];
  state: State;
  /** Identifies the rows after this change. */
  version: number;
}

/** Message to a tab. */
export interface ToTab {
  changes?: Change[];
  /** Milliseconds that the agent's clock is ahead of the browser's. */
  ahead?: number;
  /** The agent's name, sent with each new stream. */
  node?: string;
  /** True if the previous stream was lost: the agent may have been replaced by a new version. */
  again?: boolean;
  /** True if a proxy holds back the stream, so that changes arrive every few seconds. */
  sliced?: boolean;
  /** An error in the worker, which no tab's console shows. */
  error?: string;
}

export interface Port {
  postMessage(m: ToTab): void;
}

const collect = 16; // ms between two messages of changes
const keep = 20_000; // ms for which a topic is followed that no tab shows
const mostTopics = 64; // of a stream, by the agent's limit
const patience = 4000; // ms without the first frame after which a proxy is assumed to hold back the stream
const slice = 2; // seconds that a stream through such a proxy takes
const mostSlice = 64; // the same if the first rows need longer
const silence = 15_000; // ms without a frame after which a stream counts as lost
const maxLines = 2000; // of a log
const tabSilence = 60_000; // ms without a message after which a tab counts as closed

const idOf = (w: Want) => `${w.dc}\n${w.token}\n${w.topic}`;

interface Frame {
  type: string;
  topic?: string;
  key?: string;
  index?: number;
  row?: unknown;
  position?: string;
  kind?: string;
  text?: string;
  node?: string;
  time?: string;
}

interface Held {
  row: unknown;
  index: number;
}

class Topic {
  rows = new Map<string, Held>();
  /** The rows after a reset, until they are complete. */
  next: Map<string, Held> | undefined;
  state: State = { kind: 'loading' };
  /** The rows are complete, and complete at the stream's position. */
  ready = false;
  atPosition = false;
  /** Changes that were not sent yet. */
  changed = new Set<string>();
  full = false;
  dirty = false;
  /** Another number after each message of changes. */
  version = Math.random();
  ports = new Set<Port>();
  /** The agent does not know the topic. */
  impossible = false;
  /** The number of lines that were received, for their keys. */
  private lines = 0;
  unshown: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly want: Want) {}

  apply(f: Frame): void {
    switch (f.type) {
      case 'reset':
        this.next = new Map();
        this.ready = this.atPosition = false;
        break;
      case 'line': {
        const key = String(++this.lines);
        this.rows.set(key, { row: f.text, index: 0 });
        this.changed.add(key);
        if (this.rows.size > maxLines) {
          const oldest = this.rows.keys().next().value!;
          this.rows.delete(oldest);
          this.changed.add(oldest);
        }
        break;
      }
      case 'put':
      case 'del': {
        const rows = this.next ?? this.rows;
        const key = f.key!, index = f.index ?? 0;
        // After a change of topics, the new stream repeats what the previous one has already sent.
        if (index && index < (rows.get(key)?.index ?? 0)) return;
        if (f.type === 'del') rows.delete(key);
        else rows.set(key, { row: f.row, index });
        if (this.next) return;
        this.changed.add(key);
        break;
      }
      case 'ready':
        if (this.next) {
          this.rows = this.next;
          this.next = undefined;
          this.full = true;
        }
        this.ready = true;
        this.state = { kind: 'live' };
        break;
      case 'error':
        this.state = { kind: 'refused', text: f.text ?? '' };
        break;
    }
    this.dirty = true;
  }

  clear(): void {
    this.rows = new Map();
    this.next = undefined;
    this.full = true;
    this.ready = this.atPosition = false;
  }

  /** All rows, or the changes since the last call. */
  change(full: boolean): Change {
    const c: Change = { want: this.want, put: [], del: [], state: this.state, version: this.version };
    if (full) {
      c.full = true;
      for (const [key, held] of this.rows) c.put.push([key, held.row]);
      return c;
    }
    for (const key of this.changed) {
      const held = this.rows.get(key);
      if (held) c.put.push([key, held.row]);
      else c.del.push(key);
    }
    return c;
  }

  sent(): void {
    this.changed.clear();
    this.full = this.dirty = false;
  }
}

/** One change stream: that of a datacenter with a token. */
class Stream {
  topics = new Map<string, Topic>();
  private position = '';
  private established: AbortController | undefined;
  private opening: AbortController | undefined;
  private retry: ReturnType<typeof setTimeout> | undefined;
  private pause = 250;
  private lostAt = 0;
  /** A proxy forwards only complete responses, so each stream is short. */
  private sliced = false;
  private slice = slice;

  constructor(private readonly hub: Hub, readonly dc: string, readonly token: string) {}

  /** Opens a new stream for the current topics. The previous one continues until it responds. */
  open(): void {
    clearTimeout(this.retry);
    this.retry = undefined;
    this.opening?.abort();
    this.opening = undefined;
    if (![...this.topics.values()].some(t => !t.impossible)) {
      this.established?.abort();
      this.established = undefined;
      this.position = '';
      return;
    }
    const c = (this.opening = new AbortController());
    void this.read(c).then(
      text => this.ended(c, text),
      e => this.ended(c, c.signal.aborted ? '' : e instanceof TypeError ? '' : String(e?.message ?? e)));
  }

  /** Reports whether there is space for a topic, if one that no tab shows is forgotten. */
  hasSpace(): boolean {
    return this.topics.size < mostTopics || [...this.topics.values()].some(t => t.ports.size === 0);
  }

  /** Forgets topics that no tab shows, the oldest first, if there are too many. */
  limit(): void {
    for (const [name, t] of this.topics) {
      if (this.topics.size <= mostTopics) return;
      if (t.ports.size > 0) continue;
      clearTimeout(t.unshown);
      this.topics.delete(name);
    }
  }

  /** Tries again now, if the stream is lost. */
  hurry(): void {
    if (this.retry) this.open();
  }

  private async read(c: AbortController): Promise<string> {
    const url = new URL('ctl/stream', this.hub.api);
    if (this.dc) url.searchParams.set('dc', this.dc);
    for (const [name, t] of this.topics) if (!t.impossible) url.searchParams.append(this.position && t.atPosition ? 'have' : 'topic', name);
    if (this.position) url.searchParams.set('from', this.position);
    const sliced = this.sliced, begun = Date.now();
    if (sliced) url.searchParams.set('for', `${this.slice}s`);
    let timer = setTimeout(() => {
      if (!sliced) this.sliced = true;
      c.abort();
    }, sliced ? silence + this.slice * 1000 : patience);
    try {
      const response = await fetch(url, { cache: 'no-store', signal: c.signal, headers: this.token ? { 'X-Consul-Token': this.token } : {} });
      if (!response.ok) {
        const text = (await response.text()).trim();
        if (response.status === 400) {
          // A name in an address can be impossible. The other topics must go on without it.
          for (const t of this.topics.values()) if (!t.ready) t.impossible = true;
        }
        if (response.status === 400 || response.status === 401 || response.status === 403) {
          for (const t of this.topics.values()) if (response.status !== 400 || t.impossible) t.apply({ type: 'error', text });
          this.hub.soon();
        }
        return text || `the agent answered with status ${response.status}`;
      }
      const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ''; ;) {
        const { value, done } = await reader.read();
        if (done) {
          if (sliced && this.established === c) {
            // Rows that are not complete start from the beginning in the next stream, which would never end.
            const complete = [...this.topics.values()].every(t => t.ready || t.impossible || t.state.kind === 'refused');
            this.slice = complete ? slice : Math.min(this.slice * 2, mostSlice);
            this.open();
          }
          return '';
        }
        if (sliced && Date.now() - begun < 1000) this.sliced = false; // the agent was only slow
        clearTimeout(timer);
        timer = setTimeout(() => c.abort(), silence);
        const lines = (rest + value).split('\n');
        rest = lines.pop()!;
        for (const line of lines) this.apply(parse(line), c);
      }
    } finally {
      clearTimeout(timer);
    }
  }

  private apply(f: Frame, c: AbortController): void {
    if (c.signal.aborted) return;
    if (f.time) this.hub.clock(Date.parse(f.time));
    switch (f.type) {
      case 'hello':
        this.opening = undefined;
        this.established?.abort();
        this.established = c;
        this.pause = 250;
        const again = this.lostAt > 0 && !this.sliced;
        this.lostAt = 0;
        for (const t of this.topics.values()) {
          if (t.state.kind === 'lost' && t.ready) {
            t.state = { kind: 'live' };
            t.dirty = true;
          }
        }
        this.hub.soon();
        this.hub.tell({ node: f.node, sliced: this.sliced, again });
        return;
      case 'at':
        this.position = f.position!;
        for (const t of this.topics.values()) t.atPosition = t.ready;
        return;
      case 'end':
        c.abort();
        return;
    }
    const t = this.topics.get(f.topic ?? '');
    if (!t) return;
    t.apply(f);
    if (f.type === 'error') t.clear(); // the token may no longer read them
    this.hub.soon();
  }

  private ended(c: AbortController, text: string): void {
    if (this.opening !== c && this.established !== c) return; // replaced
    if (this.opening === c) this.opening = undefined;
    if (this.established === c) {
      this.established = undefined;
      this.lostAt = this.hub.now();
      if (this.opening) return;
    } else if (!this.established) {
      // The first attempt after a loss usually succeeds, so only a failed one is shown.
      for (const t of this.topics.values()) {
        if (t.state.kind === 'lost' || (t.state.kind === 'refused' && (text || t.impossible))) continue;
        t.state = { kind: 'lost', since: this.lostAt || this.hub.now(), text };
        t.dirty = true;
      }
      this.hub.soon();
    }
    this.retry = setTimeout(() => this.open(), this.pause * (0.75 + Math.random() / 2));
    this.pause = Math.min(this.pause * 2, 10_000);
  }
}

/** Serves the topics of all tabs. */
export class Hub {
  api = '';
  private streams = new Set<Stream>();
  private shown = new Map<Port, { topics: Map<string, Topic>; heard: number }>();
  private timer: ReturnType<typeof setTimeout> | undefined;
  private sentAt = 0;
  private ahead: number | undefined;

  constructor() {
    globalThis.addEventListener?.('online', () => this.hurry());
    setInterval(() => {
      for (const [port, { heard }] of this.shown) {
        if (Date.now() - heard > tabSilence) this.receive(port, { api: this.api, want: [] });
      }
    }, tabSilence / 2);
  }

  /** Handles a message of a tab. */
  receive(port: Port, m: FromTab): void {
    this.api = m.api;
    const before = this.shown.get(port)?.topics ?? new Map<string, Topic>();
    const after = new Map<string, Topic>();
    const opened = new Set<Stream>();
    const full: Change[] = [];
    for (const want of m.want) {
      const id = idOf(want);
      const stream = this.stream(want);
      let t = before.get(id) ?? stream.topics.get(want.topic);
      if (!t) {
        stream.topics.set(want.topic, (t = new Topic(want)));
        opened.add(stream);
      }
      after.set(id, t);
      if (before.has(id)) continue;
      clearTimeout(t.unshown);
      if (t.state.kind !== 'loading' && t.version !== want.version) full.push(t.change(true));
      t.ports.add(port);
    }
    for (const [id, t] of before) {
      if (after.has(id)) continue;
      t.ports.delete(port);
      // After a change of the token, no page needs the rows of the old one again. Each stream needs one of the browser's connections.
      const left = m.want.length > 0 && m.want.every(w => w.token !== t.want.token);
      if (t.ports.size === 0) t.unshown = setTimeout(() => this.drop(t), left ? 0 : keep);
    }
    if (after.size > 0) this.shown.set(port, { topics: after, heard: Date.now() });
    else this.shown.delete(port);
    if (full.length > 0) port.postMessage({ changes: full, ahead: this.ahead });
    if (before.size === 0) this.hurry();
    for (const stream of opened) {
      stream.limit();
      stream.open();
    }
  }

  /** The stream of a topic. Several windows may show more topics than one stream can have. */
  private stream({ dc, token, topic }: Want): Stream {
    const all = [...this.streams].filter(s => s.dc === dc && s.token === token);
    let s = all.find(s => s.topics.has(topic)) ?? all.find(s => s.hasSpace());
    if (!s) this.streams.add((s = new Stream(this, dc, token)));
    return s;
  }

  private drop(t: Topic): void {
    const s = this.stream(t.want);
    s.topics.delete(t.want.topic);
    s.open();
    if (s.topics.size === 0) this.streams.delete(s);
  }

  private hurry(): void {
    for (const s of this.streams) s.hurry();
  }

  /** The time of the agent's clock. */
  now(): number {
    return Date.now() + (this.ahead ?? 0);
  }

  clock(agent: number): void {
    this.ahead = agent - Date.now();
    this.tell({ ahead: this.ahead });
  }

  tell(m: ToTab): void {
    for (const port of this.shown.keys()) port.postMessage(m);
  }

  /** Sends all changes, but not more often than tabs draw, so that a burst is few messages. */
  soon(): void {
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      this.sentAt = Date.now();
      const messages = new Map<Port, Change[]>();
      for (const s of this.streams) {
        for (const t of s.topics.values()) {
          if (!t.dirty) continue;
          t.version = Math.random();
          const c = t.ports.size > 0 ? t.change(t.full) : undefined;
          for (const port of t.ports) messages.set(port, [...(messages.get(port) ?? []), c!]);
          t.sent();
        }
      }
      for (const [port, changes] of messages) port.postMessage({ changes });
    }, Math.min(collect, Math.max(0, this.sentAt + collect - Date.now())));
  }
}
