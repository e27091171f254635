import { assertEqual, test } from '../testing.ts';
import { Hub, type HubMessage, type Port, type TopicUpdate } from './hub.ts';

// The hub abandons a stream that is idle for seconds and reconnects. Here that would only happen when the host stalls,
// and the test, which responds to each request once, would hang. So long timers never fire.
/** Fires the latest timer after which the hub assumes that a proxy buffers the stream. */
let fireFirstFrameTimeout = () => {};
for (const name of ['setTimeout', 'setInterval'] as const) {
  const original: (run: () => void, ms?: number) => any = globalThis[name].bind(globalThis);
  globalThis[name] = ((run: () => void, ms = 0) => (ms < 4000 ? original(run, ms) : void (ms === 4000 && (fireFirstFrameTimeout = run)))) as any;
}

/** An agent whose streams the test writes. */
class FakeAgent {
  requests: { query: URLSearchParams; token: string; send(...frames: object[]): void; end(): void; aborted: boolean }[] = [];
  nextError: { status: number; text: string } | 'no connection' | undefined;
  private waiting: (() => void)[] = [];

  constructor() {
    globalThis.fetch = (async (url: URL, init: RequestInit) => {
      if (this.nextError === 'no connection') throw new TypeError('Failed to fetch');
      if (this.nextError) {
        const { status, text } = this.nextError;
        this.nextError = undefined;
        return new Response(text, { status });
      }
      let out!: ReadableStreamDefaultController;
      const body = new ReadableStream({ start: c => void (out = c) }), encode = new TextEncoder();
      const r = {
        query: url.searchParams, token: new Headers(init.headers).get('X-Consul-Token') ?? '', aborted: false,
        send: (...frames: object[]) => frames.forEach(f => out.enqueue(encode.encode(JSON.stringify(f) + '\n'))),
        end: () => out.close(),
      };
      init.signal!.addEventListener('abort', () => {
        r.aborted = true;
        try { out.error(new DOMException('aborted', 'AbortError')); } catch { /* already closed */ }
      });
      this.requests.push(r);
      this.waiting.splice(0).forEach(done => done());
      return new Response(body);
    }) as typeof fetch;
  }

  /** Waits for the nth request. */
  async waitForRequest(n: number) {
    while (this.requests.length <= n) await new Promise<void>(done => this.waiting.push(done));
    return this.requests[n]!;
  }
}

/** A tab that records the messages it receives. */
class FakeTab implements Port {
  rows = new Map<string, Map<string, any>>();
  states = new Map<string, string>();
  versions = new Map<string, number>();
  /** The number of updates that contained all rows of a topic. */
  fullUpdates = 0;
  private waiting: (() => void)[] = [];

  postMessage(m: HubMessage): void {
    for (const c of m.changes ?? []) this.apply(c);
    this.waiting.splice(0).forEach(done => done());
  }

  private apply(c: TopicUpdate): void {
    if (c.full) this.fullUpdates++;
    this.versions.set(c.subscription.topic, c.version);
    const rows = c.full ? new Map() : this.rows.get(c.subscription.topic) ?? new Map();
    for (const [key, row] of c.put) rows.set(key, row);
    for (const key of c.del) rows.delete(key);
    this.rows.set(c.subscription.topic, rows);
    this.states.set(c.subscription.topic, c.state.kind);
  }

  async waitUntil(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>(done => this.waiting.push(done));
  }
}

const hello = { type: 'hello', node: 'n1', time: new Date().toISOString() };
const subscribeMessage = (...topics: string[]) => ({ api: 'http://agent/v1/', subscriptions: topics.map(topic => ({ dc: '', token: 't', topic })) });
const snapshotFrames = (topic: string, ...rows: [string, number, unknown][]) =>
  [{ type: 'reset', topic, reason: 'start' }, ...rows.map(([key, index, row]) => ({ type: 'put', topic, key, index, row })), { type: 'ready', topic }];

test('a new topic continues the others where they are', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('services'));
  const first = await agent.waitForRequest(0);
  assertEqual([first.query.getAll('topic'), first.query.getAll('have'), first.token], [['services'], [], 't']);
  first.send(hello, ...snapshotFrames('services', ['web', 5, 'old'], ['db', 6, 'db']), { type: 'at', position: 'p6' });
  await tab.waitUntil(() => tab.rows.get('services')?.size === 2);

  hub.handleMessage(tab, subscribeMessage('services', 'nodes'));
  const second = await agent.waitForRequest(1);
  assertEqual([second.query.getAll('topic'), second.query.getAll('have'), second.query.get('from')], [['nodes'], ['services'], 'p6']);
  // The first stream stays open until the new one responds. The new one repeats its change.
  first.send({ type: 'put', topic: 'services', key: 'web', index: 9, row: 'new' });
  await tab.waitUntil(() => tab.rows.get('services')?.get('web') === 'new');
  second.send(hello, { type: 'put', topic: 'services', key: 'web', index: 8, row: 'between' }, { type: 'del', topic: 'services', key: 'db', index: 9 }, ...snapshotFrames('nodes', ['n1', 1, 1]));
  await tab.waitUntil(() => tab.states.get('nodes') === 'live' && !tab.rows.get('services')!.has('db'));
  assertEqual([...tab.rows.get('services')!], [['web', 'new']]);
  assertEqual(first.aborted, true);
  hub.handleMessage(tab, subscribeMessage());
});

test('changes to a long list are batched, but do not delay a new topic', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('nodes', 'raft'));
  const stream = await agent.waitForRequest(0);
  stream.send(hello, ...snapshotFrames('nodes', ...Array.from({ length: 10_000 }, (_, i): [string, number, unknown] => [`n${i}`, 1, 0])));
  await tab.waitUntil(() => tab.rows.get('nodes')?.size === 10_000);
  stream.send({ type: 'put', topic: 'nodes', key: 'n1', index: 2, row: 1 });
  await tab.waitUntil(() => tab.rows.get('nodes')!.get('n1') === 1);

  // With the clock stopped at the time of the last message, a timer's delay is the whole interval.
  const { now } = Date, { setTimeout } = globalThis, delays: number[] = [], sentAt = (hub as any).sentAt;
  Date.now = () => sentAt;
  await new Promise<void>(scheduled => {
    globalThis.setTimeout = ((run: () => void, ms: number) => {
      if (ms > 1000) return undefined;
      delays.push(ms);
      scheduled();
      return ms > 16 ? -1 : setTimeout(run, ms);
    }) as any;
    stream.send({ type: 'put', topic: 'nodes', key: 'n1', index: 3, row: 2 });
  });
  stream.send(...snapshotFrames('raft', ['raft', 3, 0]));
  await tab.waitUntil(() => tab.rows.get('raft')?.size === 1);
  [Date.now, globalThis.setTimeout] = [now, setTimeout];
  assertEqual([delays, tab.rows.get('nodes')!.get('n1')], [[500, 16], 2]);
  hub.handleMessage(tab, subscribeMessage());
});

test('a lost agent leaves its rows', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('services', 'raft'));
  const first = await agent.waitForRequest(0), deniedFrame = { type: 'error', topic: 'raft', text: 'Permission denied' };
  first.send(hello, deniedFrame, ...snapshotFrames('services', ['web', 5, 'web']), { type: 'at', position: 'p5' });
  await tab.waitUntil(() => tab.states.get('services') === 'live' && tab.states.get('raft') === 'refused');
  agent.nextError = 'no connection';
  first.end();
  await tab.waitUntil(() => tab.states.get('services') === 'lost' && tab.states.get('raft') === 'lost');
  assertEqual([...tab.rows.get('services')!], [['web', 'web']]);
  agent.nextError = undefined;
  const again = await agent.waitForRequest(1);
  assertEqual(again.query.getAll('have'), ['services']);
  again.send(hello, deniedFrame, ...snapshotFrames('services', ['api', 1, 'api']));
  await tab.waitUntil(() => tab.rows.get('services')!.has('api') && tab.states.get('raft') === 'refused');
  assertEqual([...tab.rows.get('services')!.keys()], ['api'], 'rows after a restart');
  hub.handleMessage(tab, subscribeMessage());
});

test('two tabs share a stream, two tokens do not', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab(), other = new FakeTab(), third = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('services'));
  (await agent.waitForRequest(0)).send(hello, ...snapshotFrames('services', ['web', 5, 'web']));
  await tab.waitUntil(() => tab.states.get('services') === 'live');
  hub.handleMessage(other, subscribeMessage('services'));
  await other.waitUntil(() => other.rows.get('services')?.size === 1);
  assertEqual(agent.requests.length, 1);
  hub.handleMessage(third, { api: 'http://agent/v1/', subscriptions: [{ dc: '', token: 'u', topic: 'services' }] });
  assertEqual((await agent.waitForRequest(1)).token, 'u');
  assertEqual(agent.requests[0]!.aborted, false);
  for (const t of [tab, other, third]) hub.handleMessage(t, subscribeMessage());
});

test('a tab that returns to a topic gets its rows only if they changed', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab(), other = new FakeTab();
  const resubscribe = () => hub.handleMessage(tab, { api: 'http://agent/v1/', subscriptions: [{ dc: '', token: 't', topic: 'services', version: tab.versions.get('services') }] });
  for (const t of [tab, other]) hub.handleMessage(t, subscribeMessage('services'));
  const stream = await agent.waitForRequest(0);
  stream.send(hello, ...snapshotFrames('services', ['web', 5, 'old']));
  await tab.waitUntil(() => tab.states.get('services') === 'live');
  hub.handleMessage(tab, subscribeMessage());
  resubscribe();
  assertEqual(tab.fullUpdates, 1);
  hub.handleMessage(tab, subscribeMessage());
  stream.send({ type: 'put', topic: 'services', key: 'web', index: 6, row: 'new' });
  await other.waitUntil(() => other.rows.get('services')?.get('web') === 'new');
  assertEqual([...tab.rows.get('services')!], [['web', 'old']]);
  resubscribe();
  assertEqual([tab.fullUpdates, ...tab.rows.get('services')!], [2, ['web', 'new']]);
  for (const t of [tab, other]) hub.handleMessage(t, subscribeMessage());
});

test('an invalid topic does not stop the others', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('services'));
  (await agent.waitForRequest(0)).send(hello, ...snapshotFrames('services', ['web', 5, 'web']), { type: 'at', position: 'p5' });
  await tab.waitUntil(() => tab.states.get('services') === 'live');
  agent.nextError = { status: 400, text: 'unknown topic' };
  hub.handleMessage(tab, subscribeMessage('services', 'service:'));
  await tab.waitUntil(() => tab.states.get('service:') === 'refused');
  assertEqual(tab.states.get('services'), 'live');
  hub.handleMessage(tab, subscribeMessage('services', 'service:', 'nodes'));
  const next = await agent.waitForRequest(1);
  assertEqual([next.query.getAll('topic'), next.query.getAll('have')].flat().filter(t => t === 'service:'), []);
  hub.handleMessage(tab, subscribeMessage());
});

test('rows that the token may no longer read are gone', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab();
  hub.handleMessage(tab, subscribeMessage('raft'));
  const first = await agent.waitForRequest(0);
  first.send(hello, ...snapshotFrames('raft', ['raft', 5, 'secret']), { type: 'at', position: 'p5' });
  await tab.waitUntil(() => tab.states.get('raft') === 'live');
  first.send({ type: 'error', topic: 'raft', kind: 'denied', text: 'Permission denied' });
  await tab.waitUntil(() => tab.states.get('raft') === 'refused');
  assertEqual([...tab.rows.get('raft')!], []);
  hub.handleMessage(tab, subscribeMessage());
});

test('more topics than one stream can have need another one', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab(), names = Array.from({ length: 70 }, (_, i) => `level:${i}/`);
  hub.handleMessage(tab, subscribeMessage(...names));
  const [a, b] = [await agent.waitForRequest(0), await agent.waitForRequest(1)];
  assertEqual([a.query.getAll('topic').length, b.query.getAll('topic').length], [64, 6]);
  hub.handleMessage(tab, subscribeMessage());
});

test('through a proxy that buffers the stream, rows get the time that they need', async () => {
  const agent = new FakeAgent(), hub = new Hub(), tab = new FakeTab(), now = Date.now, limits: (string | null)[] = [];
  hub.handleMessage(tab, subscribeMessage('services'));
  await agent.waitForRequest(0);
  fireFirstFrameTimeout();
  let n = 1;
  const next = async (...frames: object[]) => {
    const r = await agent.waitForRequest(n++), late = n * 3000; // otherwise the agent was only slow
    limits.push(r.query.get('for'));
    Date.now = () => now() + late;
    r.send(hello, ...frames);
    r.end();
  };
  try {
    for (let i = 0; i < 2; i++) await next({ type: 'reset', topic: 'services', reason: 'start' });
    await next(...snapshotFrames('services', ['web', 5, 'web']), { type: 'at', position: 'p5' });
    await tab.waitUntil(() => tab.states.get('services') === 'live');
    await next();
    assertEqual(limits, ['2s', '4s', '8s', '2s']);
  } finally {
    Date.now = now;
    hub.handleMessage(tab, subscribeMessage());
  }
});
