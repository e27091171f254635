// The hub multiplexes one change stream for all tabs. It runs in the SharedWorker, or in the tab if the browser has
// none.
import { parseJSON } from './json.ts';
import type { LoadState } from './rows.ts';

/** A tab's subscription to a topic. */
export interface Subscription {
  dc: string;
  token: string;
  topic: string;
  /** The version of the rows that the tab has cached from an earlier visit. */
  version?: number;
}

/** A tab's current subscriptions. Tabs resend it as a heartbeat because a worker cannot detect a crashed tab. */
export interface TabMessage {
  api: string;
  subscriptions: Subscription[];
}

/** The changes to one topic. */
export interface TopicUpdate {
  subscription: Subscription;
  /** True if `put` contains all rows. */
  full?: boolean;
  put: [key: string, row: unknown][];
  del: string[];
  state: LoadState;
  /** Identifies the state of the rows after this update. */
  version: number;
}

/** A message from the hub to a tab. */
export interface HubMessage {
  changes?: TopicUpdate[];
  /** Milliseconds that the agent's clock is ahead of the browser's. */
  clockOffset?: number;
  /** The agent's name, sent with each new stream. */
  node?: string;
  /** True if the previous stream was lost: the agent may have been upgraded. */
  reconnected?: boolean;
  /** True if a proxy buffers the stream, so that changes arrive only every few seconds. */
  proxyBuffers?: boolean;
  /** An error in the worker, which appears in no tab's console. */
  error?: string;
}

export interface Port {
  postMessage(m: HubMessage): void;
}

const batchIntervalMs = 16; // minimum time between two update messages
// A page sorts and filters all rows for each message, so the interval after a change grows with the topic's rows.
const batchIntervalFor = (rows: number): number => Math.min(1000, rows / 20);
const idleTopicTTLMs = 20_000; // how long a topic without subscribers is still watched
const maxTopicsPerStream = 64; // the agent's limit
const firstFrameTimeoutMs = 4000; // after this, a proxy is assumed to buffer the stream
const minPollSeconds = 2; // duration of a stream through such a proxy
const maxPollSeconds = 64; // its limit if the initial rows take longer
const streamIdleTimeoutMs = 15_000; // a stream without frames for this long is considered lost
const maxLogLines = 2000;
const tabTimeoutMs = 60_000; // a tab without messages for this long is considered closed

const subscriptionID = (w: Subscription) => `${w.dc}\n${w.token}\n${w.topic}`;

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

interface IndexedRow {
  row: unknown;
  index: number;
}

class Topic {
  rows = new Map<string, IndexedRow>();
  /** The rows received since a reset, until they are complete. */
  pendingRows: Map<string, IndexedRow> | undefined;
  state: LoadState = { kind: 'loading' };
  /** ready: the rows are complete. atPosition: they are also current at the stream's position. */
  ready = false;
  atPosition = false;
  /** The keys of changes that have not been sent yet. */
  changed = new Set<string>();
  full = false;
  dirty = false;
  /** Changes with each update message. */
  version = Math.random();
  ports = new Set<Port>();
  /** The agent rejected the topic's name. */
  invalid = false;
  /** The number of log lines received, used as their keys. */
  private lineCount = 0;
  idleTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly subscription: Subscription) {}

  applyFrame(f: Frame): void {
    switch (f.type) {
      case 'reset':
        this.pendingRows = new Map();
        this.ready = this.atPosition = false;
        break;
      case 'line': {
        const key = String(++this.lineCount);
        this.rows.set(key, { row: f.text, index: 0 });
        this.changed.add(key);
        if (this.rows.size > maxLogLines) {
          const oldest = this.rows.keys().next().value!;
          this.rows.delete(oldest);
          this.changed.add(oldest);
        }
        break;
      }
      case 'put':
      case 'del': {
        const rows = this.pendingRows ?? this.rows;
        const key = f.key!, index = f.index ?? 0;
        // After the set of topics changes, the new stream repeats what the previous one already sent.
        if (index && index < (rows.get(key)?.index ?? 0)) return;
        if (f.type === 'del') rows.delete(key);
        else rows.set(key, { row: f.row, index });
        if (this.pendingRows) return;
        this.changed.add(key);
        break;
      }
      case 'ready':
        if (this.pendingRows) {
          this.rows = this.pendingRows;
          this.pendingRows = undefined;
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
    this.pendingRows = undefined;
    this.full = true;
    this.ready = this.atPosition = false;
  }

  /** Returns all rows, or the changes since the last markSent. */
  buildUpdate(full: boolean): TopicUpdate {
    const c: TopicUpdate = { subscription: this.subscription, put: [], del: [], state: this.state, version: this.version };
    if (full) {
      c.full = true;
      for (const [key, entry] of this.rows) c.put.push([key, entry.row]);
      return c;
    }
    for (const key of this.changed) {
      const entry = this.rows.get(key);
      if (entry) c.put.push([key, entry.row]);
      else c.del.push(key);
    }
    return c;
  }

  markSent(): void {
    this.changed.clear();
    this.full = this.dirty = false;
  }
}

/** The change stream for one datacenter and token. */
class Stream {
  topics = new Map<string, Topic>();
  private position = '';
  private established: AbortController | undefined;
  private opening: AbortController | undefined;
  private retryTimer: ReturnType<typeof setTimeout> | undefined;
  private backoffMs = 250;
  private lostAt = 0;
  /** A proxy forwards only complete responses, so each stream must be short. */
  private proxyBuffers = false;
  private pollSeconds = minPollSeconds;

  constructor(private readonly hub: Hub, readonly dc: string, readonly token: string) {}

  /** Opens a new stream for the current topics. The previous one stays open until the new one responds. */
  open(): void {
    clearTimeout(this.retryTimer);
    this.retryTimer = undefined;
    this.opening?.abort();
    this.opening = undefined;
    if (![...this.topics.values()].some(t => !t.invalid)) {
      this.established?.abort();
      this.established = undefined;
      this.position = '';
      return;
    }
    const c = (this.opening = new AbortController());
    void this.readFrames(c).then(
      text => this.handleClose(c, text),
      e => this.handleClose(c, c.signal.aborted ? '' : e instanceof TypeError ? '' : String(e?.message ?? e)));
  }

  /** Reports whether another topic fits, if necessary by evicting one without subscribers. */
  hasCapacity(): boolean {
    return this.topics.size < maxTopicsPerStream || [...this.topics.values()].some(t => t.ports.size === 0);
  }

  /** Evicts topics without subscribers, oldest first, while there are too many. */
  evictIdleTopics(): void {
    for (const [name, t] of this.topics) {
      if (this.topics.size <= maxTopicsPerStream) return;
      if (t.ports.size > 0) continue;
      clearTimeout(t.idleTimer);
      this.topics.delete(name);
    }
  }

  /** Skips the backoff if the stream is lost. */
  retryNow(): void {
    if (this.retryTimer) this.open();
  }

  private async readFrames(c: AbortController): Promise<string> {
    const url = new URL('ctl/stream', this.hub.api);
    if (this.dc) url.searchParams.set('dc', this.dc);
    for (const [name, t] of this.topics) if (!t.invalid) url.searchParams.append(this.position && t.atPosition ? 'have' : 'topic', name);
    if (this.position) url.searchParams.set('from', this.position);
    const proxyBuffers = this.proxyBuffers, startedAt = Date.now();
    if (proxyBuffers) url.searchParams.set('for', `${this.pollSeconds}s`);
    let timer = setTimeout(() => {
      if (!proxyBuffers) this.proxyBuffers = true;
      c.abort();
    }, proxyBuffers ? streamIdleTimeoutMs + this.pollSeconds * 1000 : firstFrameTimeoutMs);
    try {
      const response = await fetch(url, { cache: 'no-store', signal: c.signal, headers: this.token ? { 'X-Consul-Token': this.token } : {} });
      if (!response.ok) {
        const text = (await response.text()).trim();
        if (response.status === 400) {
          // A name from a URL can be invalid. The other topics must continue without it.
          for (const t of this.topics.values()) if (!t.ready) t.invalid = true;
        }
        if (response.status === 400 || response.status === 401 || response.status === 403) {
          for (const t of this.topics.values()) if (response.status !== 400 || t.invalid) t.applyFrame({ type: 'error', text });
          this.hub.scheduleFlush();
        }
        return text || `the agent returned HTTP status ${response.status}`;
      }
      const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ''; ;) {
        const { value, done } = await reader.read();
        if (done) {
          if (proxyBuffers && this.established === c) {
            // Incomplete rows restart from scratch in the next stream, so they need more time or never finish.
            const complete = [...this.topics.values()].every(t => t.ready || t.invalid || t.state.kind === 'refused');
            this.pollSeconds = complete ? minPollSeconds : Math.min(this.pollSeconds * 2, maxPollSeconds);
            this.open();
          }
          return '';
        }
        if (proxyBuffers && Date.now() - startedAt < 1000) this.proxyBuffers = false; // the agent was only slow
        clearTimeout(timer);
        timer = setTimeout(() => c.abort(), streamIdleTimeoutMs);
        const lines = (rest + value).split('\n');
        rest = lines.pop()!;
        for (const line of lines) this.handleFrame(parseJSON(line), c);
      }
    } finally {
      clearTimeout(timer);
    }
  }

  private handleFrame(f: Frame, c: AbortController): void {
    if (c.signal.aborted) return;
    if (f.time) this.hub.syncClock(Date.parse(f.time));
    switch (f.type) {
      case 'hello':
        this.opening = undefined;
        this.established?.abort();
        this.established = c;
        this.backoffMs = 250;
        const reconnected = this.lostAt > 0 && !this.proxyBuffers;
        this.lostAt = 0;
        for (const t of this.topics.values()) {
          if (t.state.kind === 'lost' && t.ready) {
            t.state = { kind: 'live' };
            t.dirty = true;
          }
        }
        this.hub.scheduleFlush();
        this.hub.broadcast({ node: f.node, proxyBuffers: this.proxyBuffers, reconnected });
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
    t.applyFrame(f);
    if (f.type === 'error') t.clear(); // the token is no longer allowed to read the rows
    this.hub.scheduleFlush();
  }

  private handleClose(c: AbortController, text: string): void {
    if (this.opening !== c && this.established !== c) return; // replaced
    if (this.opening === c) this.opening = undefined;
    if (this.established === c) {
      this.established = undefined;
      this.lostAt = this.hub.agentNow();
      if (this.opening) return;
    } else if (!this.established) {
      // The first reconnect usually succeeds, so the loss is reported only after a failed one.
      for (const t of this.topics.values()) {
        if (t.state.kind === 'lost' || (t.state.kind === 'refused' && (text || t.invalid))) continue;
        t.state = { kind: 'lost', since: this.lostAt || this.hub.agentNow(), text };
        t.dirty = true;
      }
      this.hub.scheduleFlush();
    }
    this.retryTimer = setTimeout(() => this.open(), this.backoffMs * (0.75 + Math.random() / 2));
    this.backoffMs = Math.min(this.backoffMs * 2, 10_000);
  }
}

/** Serves the topics of all tabs. */
export class Hub {
  api = '';
  private streams = new Set<Stream>();
  private tabs = new Map<Port, { topics: Map<string, Topic>; lastSeen: number }>();
  private timer: ReturnType<typeof setTimeout> | undefined;
  private sentAt = 0;
  private intervalMs = batchIntervalMs;
  /** The time at which `timer` fires. */
  private flushAt = 0;
  private clockOffset: number | undefined;

  constructor() {
    globalThis.addEventListener?.('online', () => this.retryNow());
    setInterval(() => {
      for (const [port, { lastSeen }] of this.tabs) {
        if (Date.now() - lastSeen > tabTimeoutMs) this.handleMessage(port, { api: this.api, subscriptions: [] });
      }
    }, tabTimeoutMs / 2);
  }

  /** Replaces a tab's subscriptions with those in its message. */
  handleMessage(port: Port, m: TabMessage): void {
    this.api = m.api;
    const before = this.tabs.get(port)?.topics ?? new Map<string, Topic>();
    const after = new Map<string, Topic>();
    const opened = new Set<Stream>();
    const full: TopicUpdate[] = [];
    for (const subscription of m.subscriptions) {
      const id = subscriptionID(subscription);
      const stream = this.streamFor(subscription);
      let t = before.get(id) ?? stream.topics.get(subscription.topic);
      if (!t) {
        stream.topics.set(subscription.topic, (t = new Topic(subscription)));
        opened.add(stream);
      }
      after.set(id, t);
      if (before.has(id)) continue;
      clearTimeout(t.idleTimer);
      if (t.state.kind !== 'loading' && t.version !== subscription.version) full.push(t.buildUpdate(true));
      t.ports.add(port);
    }
    for (const [id, t] of before) {
      if (after.has(id)) continue;
      t.ports.delete(port);
      // After a token change, no page needs the old token's rows, and each stream occupies a browser connection.
      const tokenChanged = m.subscriptions.length > 0 && m.subscriptions.every(w => w.token !== t.subscription.token);
      if (t.ports.size === 0) t.idleTimer = setTimeout(() => this.dropTopic(t), tokenChanged ? 0 : idleTopicTTLMs);
    }
    if (after.size > 0) this.tabs.set(port, { topics: after, lastSeen: Date.now() });
    else this.tabs.delete(port);
    if (full.length > 0) port.postMessage({ changes: full, clockOffset: this.clockOffset });
    if (before.size === 0) this.retryNow();
    for (const stream of opened) {
      stream.evictIdleTopics();
      stream.open();
    }
  }

  /** Returns the stream for a topic. Several windows may subscribe to more topics than one stream can carry. */
  private streamFor({ dc, token, topic }: Subscription): Stream {
    const all = [...this.streams].filter(s => s.dc === dc && s.token === token);
    let s = all.find(s => s.topics.has(topic)) ?? all.find(s => s.hasCapacity());
    if (!s) this.streams.add((s = new Stream(this, dc, token)));
    return s;
  }

  private dropTopic(t: Topic): void {
    const s = this.streamFor(t.subscription);
    s.topics.delete(t.subscription.topic);
    s.open();
    if (s.topics.size === 0) this.streams.delete(s);
  }

  private retryNow(): void {
    for (const s of this.streams) s.retryNow();
  }

  /** Returns the current time by the agent's clock. */
  agentNow(): number {
    return Date.now() + (this.clockOffset ?? 0);
  }

  syncClock(agentTime: number): void {
    this.clockOffset = agentTime - Date.now();
    this.broadcast({ clockOffset: this.clockOffset });
  }

  broadcast(m: HubMessage): void {
    for (const port of this.tabs.keys()) port.postMessage(m);
  }

  /** Schedules sending all changes, so that a burst results in few messages. A topic's first rows are not delayed. */
  scheduleFlush(): void {
    const loaded = [...this.streams].some(s => [...s.topics.values()].some(t => t.dirty && t.full));
    const intervalMs = loaded ? batchIntervalMs : this.intervalMs;
    const delayMs = Math.min(intervalMs, Math.max(0, this.sentAt + intervalMs - Date.now()));
    if (this.timer !== undefined && this.flushAt <= Date.now() + delayMs + batchIntervalMs) return;
    clearTimeout(this.timer);
    this.flushAt = Date.now() + delayMs;
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.sentAt = Date.now();
      this.intervalMs = batchIntervalMs;
      const messages = new Map<Port, TopicUpdate[]>();
      for (const s of this.streams) {
        for (const t of s.topics.values()) {
          if (!t.dirty) continue;
          t.version = Math.random();
          if (!t.full && t.ports.size > 0 && t.changed.size > 0) this.intervalMs = Math.max(this.intervalMs, batchIntervalFor(t.rows.size));
          const c = t.ports.size > 0 ? t.buildUpdate(t.full) : undefined;
          for (const port of t.ports) messages.set(port, [...(messages.get(port) ?? []), c!]);
          t.markSent();
        }
      }
      for (const [port, changes] of messages) port.postMessage({ changes });
    }, delayMs);
  }
}
