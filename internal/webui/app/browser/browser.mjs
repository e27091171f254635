// Chromium for the browser tests. A test fails if one of its pages sent a request to another host or caused an error.
import {accessSync, constants, readFileSync} from 'node:fs'
import {createServer, request} from 'node:http'
import {once} from 'node:events'
import {createRequire} from 'node:module'
import {delimiter, join} from 'node:path'
import {chromium} from 'playwright-core'
import {defer, waitTimeoutMs} from './agents.mjs'

/** A host name that browsers do not treat as a secure context, like any address other than loopback. */
export const insecureHost = 'ctl.internal'

/** Returns Chromium's path: CHROMIUM, or the binary in PATH. */
function findChromium() {
  if (process.env.CHROMIUM) return process.env.CHROMIUM
  for (const dir of (process.env.PATH ?? '').split(delimiter)) {
    for (const name of ['chromium', 'chromium-browser', 'google-chrome']) {
      try {
        accessSync(join(dir, name), constants.X_OK)
        return join(dir, name)
      } catch {}
    }
  }
  throw new Error('there is no chromium in PATH: install it, or set CHROMIUM to its path')
}

/**
 * Throws an error that lists all problems, if there are any.
 * @param {string[]} problems
 * @param {string} title
 */
function assertNoProblems(problems, title) {
  if (problems.length > 0) throw new Error([`${title}:`, ...problems].join('\n'))
}

/** Hosts that Chromium itself contacts: for updates, the time, autofill, browser sign-in and search. */
const chromiumInternalHosts = /^(https?:\/\/)?((update|content-autofill|optimizationguide-pa|safebrowsing)\.googleapis|(accounts|www|clients\d)\.google)\.com[:/]/

/**
 * The first two make Chromium open internal pages for address bar suggestions with each window, which take as long as
 * the page under test. The rest are those that Playwright disables, because only the last list counts.
 */
const disabledFeatures = ['WebUIOmniboxPopup', 'WebUIOmniboxAimPopup', 'AvoidUnnecessaryBeforeUnloadCheckSync', 'DestroyProfileOnBrowserClose', 'HttpsUpgrades',
  'HttpsFirstBalancedModeAutoEnable', 'LensOverlay', 'MediaRouter', 'PaintHolding', 'ThirdPartyStoragePartitioning', 'OptimizationHints', 'NetworkTimeServiceQuerying',
  'AimEnabled', 'PreconnectToSearch']

/** Chromium, and the requests that it sent to hosts other than the agents. */
export class Browser {
  /** @type {string[]} */
  foreign = []

  /** @param {{plain?: string, args?: string[]}} [options] plain is the address to which insecureHost resolves */
  async start({plain = '127.0.0.1', args = []} = {}) {
    // Requests to other hosts go to this proxy, also those of workers. Chromium never uses a proxy for loopback addresses.
    const recordRequest = (req) => void (chromiumInternalHosts.test(req.url) || this.foreign.push(`${req.method} ${req.url}`))
    const trap = createServer((req, res) => { recordRequest(req); res.writeHead(403).end() })
    trap.on('connect', (req, socket) => { recordRequest(req); socket.end('HTTP/1.1 403 Forbidden\r\n\r\n') })
    trap.listen(0, '127.0.0.1').unref()
    await once(trap, 'listening')
    this.chromium = await chromium.launch({
      executablePath: findChromium(), timeout: waitTimeoutMs,
      args: [`--proxy-server=http://127.0.0.1:${trap.address().port}`, `--proxy-bypass-list=${insecureHost}`, `--host-resolver-rules=MAP ${insecureHost} ${plain}`,
        '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync',
        `--disable-features=${disabledFeatures}`, ...args],
    })
    return this
  }

  async stop() {
    await this.chromium?.close()
  }

  /**
   * Opens a window: a separate session with its own worker and storage. The test fails if a page caused an error that
   * allow does not match, or sent a request to another host.
   * @param {import('node:test').TestContext} t
   * @param {import('playwright-core').BrowserContextOptions & {allow?: RegExp}} [options]
   */
  async window(t, {allow, ...options} = {}) {
    const {context, problems} = await this.#open(options)
    this.#check(t, () => context.close(), () => problems, allow)
    return context
  }

  /**
   * Returns a page in a window that tests share, with the same checks at the end of the test. Pages are used again by later
   * tests: that takes half the time of a new one. Axe can run in them.
   * @param {import('node:test').TestContext} t
   * @param {{allow?: RegExp, agent?: import('./agents.mjs').Agent, secret?: string}} [options] signed in to an agent with this secret
   */
  async page(t, {allow, agent, secret = ''} = {}) {
    const opening = this.#shared.get(secret) ?? this.#open({bypassCSP: true, reducedMotion: 'reduce'}).then(async (window) => {
      if (secret) await window.context.addInitScript(([name, secret]) => location.protocol === 'http:' && sessionStorage.setItem(name, secret), [`ctl-token ${agent.url}/ui/`, secret])
      return {...window, /** @type {import('playwright-core').Page[]} */ free: []}
    })
    this.#shared.set(secret, opening)
    const {context, problems, free} = await opening
    const page = free.pop() ?? await context.newPage()
    await page.setViewportSize({width: 1280, height: 800})
    await page.emulateMedia({colorScheme: 'light'})
    const before = problems.length
    const close = async (passed) => {
      if (!passed) return page.close()
      page.removeAllListeners('filechooser')
      await page.goto('about:blank') // aborts blocking queries: browsers allow six connections per host
      free.push(page)
    }
    this.#check(t, close, () => problems.slice(before).filter((p) => p.page === page), allow)
    return page
  }

  /** Windows that tests share, by the secret of their token. */
  #shared = new Map()

  /** @param {import('playwright-core').BrowserContextOptions} options */
  async #open(options) {
    const context = await this.chromium.newContext({viewport: {width: 1280, height: 800}, ...options})
    context.setDefaultTimeout(waitTimeoutMs)
    /** @type {{page: import('playwright-core').Page | null, text: string}[]} */
    const problems = []
    context.on('console', (m) => {
      if (m.type() === 'error' || m.type() === 'warning') problems.push({page: m.page(), text: `${m.type()} in the console of ${m.page()?.url()}: ${m.text()} (${m.location().url})`})
    })
    context.on('weberror', (e) => problems.push({page: e.page(), text: `exception: ${e.error().stack}`}))
    return {context, problems}
  }

  /** Calls close at the end of the test, and fails if there were problems or requests to other hosts. */
  #check(t, close, problems, allow) {
    const before = this.foreign.length
    defer(t, async (passed) => {
      await close(passed)
      assertNoProblems(problems().map((p) => p.text).filter((text) => !allow?.test(text)), 'the pages caused errors')
      assertNoProblems(this.foreign.slice(before), 'the pages sent requests to other hosts')
    })
  }
}

const axeSource = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')

/**
 * Checks the accessibility of the current page (WCAG 2.2 AA and good practice). The window must have been opened with bypassCSP.
 * @param {import('playwright-core').Page} page
 * @param {string} name
 * @param {string[]} [rules] only these
 */
export async function assertAccessible(page, name, rules) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axeSource)
  const found = await page.evaluate(async (rules) => {
    const result = await window.axe.run(document, {resultTypes: ['violations'], ...(rules ? {runOnly: {type: 'rule', values: rules}} : {})})
    return result.violations.flatMap((v) => v.nodes.map((n) => `${v.impact} ${v.id}: ${n.target.join(' ')}: ${n.failureSummary?.split('\n').slice(1).join('; ') ?? v.help}`))
  }, rules)
  assertNoProblems(found, `accessibility of ${name}`)
}

/**
 * Starts a reverse proxy that serves an agent under a path prefix unknown to the agent, and counts the open streams.
 * @param {string} target the agent's URL
 * @param {string} [prefix] begins and ends with a slash
 * @param {RegExp} [blocked] URLs that get status 403
 */
export async function startReverseProxy(target, prefix = '/', blocked = /^$/) {
  const state = {streams: 0, maxStreams: 0, connections: 0, url: '', close: () => {}}
  const server = createServer((req, res) => {
    if (!req.url?.startsWith(prefix)) return res.writeHead(404).end('not below the prefix')
    if (blocked.test(req.url)) return res.writeHead(403).end()
    const stream = req.url.includes('/v1/ctl/stream')
    if (stream) state.maxStreams = Math.max(state.maxStreams, ++state.streams)
    const upstream = request(new URL(`/${req.url.slice(prefix.length)}`, target), {method: req.method, headers: req.headers}, (response) => {
      res.writeHead(response.statusCode ?? 502, response.headers)
      response.pipe(res)
    })
    upstream.on('error', () => res.destroy())
    res.on('close', () => { if (stream) state.streams--; upstream.destroy() })
    req.pipe(upstream)
  })
  server.on('connection', (socket) => { state.connections++; socket.on('close', () => state.connections--) })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  state.url = `http://127.0.0.1:${server.address().port}${prefix}`
  state.close = () => { server.closeAllConnections(); server.close() }
  return state
}
