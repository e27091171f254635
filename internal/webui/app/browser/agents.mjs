// Real agents for the browser tests, as child processes with their own loopback addresses.
import {spawn} from 'node:child_process'
import {closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync} from 'node:fs'
import {createServer} from 'node:net'
import {once} from 'node:events'
import {tmpdir} from 'node:os'
import {join} from 'node:path'
import {setTimeout as delay} from 'node:timers/promises'

/** The binary under test. scripts/browser.sh sets CTL. */
export const ctlBinary = process.env.CTL ?? 'ctl'

/** How long a test waits for anything. Only a hanging test reaches it. */
export const waitTimeoutMs = Number(process.env.PATIENCE ?? 60_000)

/** @type {WeakMap<import('node:test').TestContext, ((passed: boolean) => unknown)[]>} */
const cleanups = new WeakMap()

export const passedTests = new WeakSet()

/**
 * Runs cleanup after the test, last registered first, so that a window closes before its agent is killed. Its argument
 * is true if the test passed.
 * @param {import('node:test').TestContext} t
 * @param {(passed: boolean) => unknown} cleanup
 */
export function defer(t, cleanup) {
  const all = cleanups.get(t)
  if (all) return void all.push(cleanup)
  const own = [cleanup]
  cleanups.set(t, own)
  t.after(async () => {
    const errors = []
    while (own.length) await Promise.resolve(passedTests.has(t)).then(own.pop()).catch((err) => errors.push(err))
    if (errors.length) throw errors[0]
  }, {timeout: waitTimeoutMs})
}

/**
 * Waits until probe returns a true value, and returns it. An exception counts as false.
 * @template T
 * @param {string} goal what is expected, for the error
 * @param {() => T | Promise<T>} probe
 * @returns {Promise<T>}
 */
export async function waitUntil(goal, probe) {
  const deadline = Date.now() + waitTimeoutMs
  for (let last; ; await delay(20)) {
    try {
      const result = await probe()
      if (result) return result
      last = result
    } catch (err) {
      last = err
    }
    if (Date.now() > deadline) throw new Error(`expected ${goal}; last result: ${last instanceof Error ? last.message : JSON.stringify(last)}`)
  }
}

let nextBlock = process.pid * 7

/**
 * Reserves loopback addresses until this process exits, as the Go package agentproc does: a socket on port 8500 of the
 * first address marks the block.
 * @param {number} count
 */
export async function reserveLoopbackAddresses(count) {
  for (;;) {
    const block = nextBlock++ % (120 * 250)
    const prefix = `127.${100 + Math.floor(block / 250)}.${1 + (block % 250)}`
    const mark = createServer().listen(8500, `${prefix}.1`)
    try {
      await once(mark, 'listening')
    } catch (err) {
      if (err.code === 'EADDRINUSE') continue
      throw err
    }
    mark.unref()
    return Array.from({length: count}, (_, i) => `${prefix}.${2 + i}`)
  }
}

const dirs = new Set()
const running = new Set()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
  for (const dir of dirs) rmSync(dir, {recursive: true, force: true, maxRetries: 3})
})
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))

/** One agent, which can be killed and started again. */
export class Agent {
  /**
   * @param {string} address
   * @param {{name?: string, dev?: boolean, settings?: object}} [options] Without dev the agent stores its data, so that it survives a restart.
   */
  constructor(address, {name = 'n1', dev = true, settings = {}} = {}) {
    this.address = address
    this.url = `http://${address}:8500`
    this.name = name
    this.dev = dev
    this.dir = mkdtempSync(join(tmpdir(), 'ctl-browser-'))
    dirs.add(this.dir)
    mkdirSync(join(this.dir, 'config'))
    const config = {node_name: name, bind_addr: address, client_addr: address, log_level: 'INFO', ui: true, ...(dev ? {} : {data_dir: join(this.dir, 'data'), server: true}), ...settings}
    writeFileSync(join(this.dir, 'config', 'agent.json'), JSON.stringify(config))
  }

  /** Starts the process and waits until the cluster has a leader. */
  async start() {
    const log = openSync(join(this.dir, 'agent.log'), 'a')
    const child = spawn(ctlBinary, ['agent', ...(this.dev ? ['-dev'] : []), '-config-dir', join(this.dir, 'config')], {
      stdio: ['ignore', log, log], env: {PATH: process.env.PATH, HOME: this.dir, TMPDIR: tmpdir()},
    })
    closeSync(log)
    running.add(child)
    this.exited = new Promise((done) => child.once('close', () => { running.delete(child); done(true) }))
    child.once('error', () => {}) // reported below
    this.child = child
    await waitUntil(`a leader at ${this.url}`, async () => {
      if (child.exitCode !== null || child.pid === undefined) return Promise.reject(new Error(`the agent exited:\n${this.log()}`))
      return (await (await fetch(`${this.url}/v1/status/leader`, {signal: AbortSignal.timeout(waitTimeoutMs)})).json()) !== ''
    })
    return this
  }

  /** Returns the tail of the agent's log. */
  log() {
    return readFileSync(join(this.dir, 'agent.log'), 'utf8').slice(-3000)
  }

  /** Kills the process, as a power failure would. */
  async kill() {
    this.child?.kill('SIGKILL')
    await this.exited
  }

  /**
   * Sends a request and returns the parsed response. It fails if the status is not 200.
   * @param {string} method
   * @param {string} path below /v1/
   * @param {unknown} [body] a string is sent as it is
   * @param {string} [token]
   */
  async api(method, path, body, token) {
    const response = await fetch(`${this.url}/v1/${path}`, {
      method,
      body: body === undefined || typeof body === 'string' ? body : JSON.stringify(body),
      headers: token ? {'X-Consul-Token': token} : {},
      signal: AbortSignal.timeout(waitTimeoutMs),
    })
    const text = await response.text()
    if (response.status !== 200) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    try {
      return JSON.parse(text)
    } catch {
      return text
    }
  }

  /**
   * Registers services on nodes that have no agent.
   * @param {{node?: string, name: string, id?: string, port?: number, tags?: string[], meta?: object, status?: string, output?: string}[]} services
   */
  async register(services) {
    const nodes = [...new Set(services.map((s) => s.node ?? 'ext1'))]
    const operations = [
      ...nodes.map((node, i) => ({Node: {Verb: 'set', Node: {Node: node, Address: `10.0.${i >> 8}.${i & 255}`, Meta: {'external-node': 'true'}}}})),
      ...services.map((s) => ({
        Service: {Verb: 'set', Node: s.node ?? 'ext1', Service: {ID: s.id ?? s.name, Service: s.name, Port: s.port ?? 80, Tags: s.tags ?? [], Meta: s.meta ?? {}}},
      })),
      ...services.filter((s) => s.status).map((s) => ({
        Check: {Verb: 'set', Check: {Node: s.node ?? 'ext1', CheckID: `service:${s.id ?? s.name}`, Name: `${s.name} answers`, ServiceID: s.id ?? s.name, Status: s.status, Output: s.output ?? ''}},
      })),
    ]
    for (let i = 0; i < operations.length; i += 128) await this.api('PUT', 'txn', operations.slice(i, i + 128))
  }
}
