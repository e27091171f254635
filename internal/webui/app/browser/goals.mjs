// Benchmarks the web UI with 5,000 services and prints the results next to the goals.
// usage: scripts/browser.sh goals [-minutes N]      N minutes of 100 changes per second for the memory test, 1 by default
// The exit code is 1 if a goal is missed. Results are meaningful only on an idle host.
import {loadavg} from 'node:os'
import {parseArgs} from 'node:util'
import {setTimeout as delay} from 'node:timers/promises'
import {Agent, reserveLoopbackAddresses} from './agents.mjs'
import {Browser, startReverseProxy} from './browser.mjs'

const {values: options} = parseArgs({args: process.argv.slice(2).map((a) => a.replace(/^-(?=\w\w)/, '--')), options: {minutes: {type: 'string', default: '1'}}})
const count = 5000
const serviceName = (i) => `service-${String(i).padStart(4, '0')}`

/** @param {number[]} values @param {number} share */
const quantile = (values, share) => values.toSorted((a, b) => a - b)[Math.ceil(values.length * share) - 1]
const median = (values) => quantile(values, 0.5)

/** Calls measure five times, and returns the results. @template T @param {(run: number) => Promise<T>} measure */
async function measureFiveTimes(measure) {
  const results = []
  for (let run = 0; run < 5; run++) results.push(await measure(run))
  return results
}

let missed = false
/** Prints the median of the values next to its goal, followed by the values. */
function reportResult(what, values, goal, unit = '') {
  const value = median(values), met = value <= goal, text = (v) => v.toFixed(unit === 'MB' ? 1 : 0)
  missed ||= !met
  console.log(`${met ? '✓' : '✕'} ${what.padEnd(44)} ${text(value).padStart(5)} ${unit.padEnd(2)}  goal ${String(goal).padEnd(4)} ${values.length > 1 ? `of ${values.map(text).join(' ')}` : ''}`)
}

/**
 * Waits until the page shows `text` and no longer shows `absent`. Returns the time of the next frame by the page's
 * clock, when the browser has painted the text.
 * @param {import('playwright-core').Page} page
 * @param {string} text
 * @param {string} [absent]
 */
const waitForPaint = (page, text, absent) => page.evaluate(([text, absent]) => new Promise((done) => {
  const checkFrame = () => {
    const shown = document.querySelector('main')?.textContent ?? ''
    if (shown.includes(text) && !(absent && shown.includes(absent))) requestAnimationFrame(() => done(performance.timeOrigin + performance.now()))
    else requestAnimationFrame(checkFrame)
  }
  checkFrame()
}), [text, absent])

/** Opens a window that records the time of each key press. */
async function openWindow(browser) {
  const context = await browser.chromium.newContext({viewport: {width: 1280, height: 800}})
  await context.addInitScript(() => addEventListener('keydown', (e) => (window.pressed = performance.timeOrigin + e.timeStamp), true))
  return {context, page: await context.newPage()}
}

/** Presses a key, and returns the time until the page shows a text. */
async function measureKeyPress(page, key, text, absent) {
  const shown = waitForPaint(page, text, absent)
  await page.keyboard.press(key)
  return (await shown) - (await page.evaluate(() => window.pressed))
}

const [address] = await reserveLoopbackAddresses(1)
const agent = await new Agent(address, {dev: true}).start()
const browser = await new Browser().start()
try {
  await agent.register(Array.from({length: count}, (_, i) => ({name: serviceName(i), node: `node-${i % 50}`, tags: ['v1'], status: i % 100 ? 'passing' : 'critical', output: 'HTTP 200'})))
  console.log(`${count} services, load average ${loadavg()[0].toFixed(1)}`)

  reportResult('first visit until the rows are shown', await measureFiveTimes(async () => {
    const {context, page} = await openWindow(browser)
    await page.goto(`${agent.url}/ui/dc1/services`, {waitUntil: 'commit'})
    const time = (await waitForPaint(page, serviceName(0))) - (await page.evaluate(() => performance.timeOrigin))
    await context.close()
    return time
  }), 500, 'ms')

  const proxy = await startReverseProxy(agent.url)
  const {context, page} = await openWindow(browser)
  await page.goto(`${proxy.url}ui/dc1/services`)
  await waitForPaint(page, serviceName(0))
  await delay(3000) // until the other pages are loaded

  const writes = await measureFiveTimes(async (run) => {
    const times = []
    for (let i = 0; i < 100; i++) {
      const tag = `<${run}-${i}>`, shown = waitForPaint(page, tag)
      await page.evaluate(() => 0) // now the page looks for the tag
      const start = Date.now()
      await agent.register([{name: serviceName(0), node: 'node-0', tags: [tag], status: 'critical'}])
      times.push((await shown) - start)
    }
    return times
  })
  reportResult('write to pixels, median of 100', writes.map(median), 50, 'ms')
  reportResult('write to pixels, 99 % of 100', writes.map((times) => quantile(times, 0.99)), 150, 'ms')

  reportResult('key to pixels in the filter', await measureFiveTimes(async () => {
    await page.keyboard.press('/')
    await page.keyboard.insertText('service-49')
    await waitForPaint(page, serviceName(4900), serviceName(0))
    const time = await measureKeyPress(page, '9', serviceName(4990), serviceName(4900))
    await page.keyboard.press('ControlOrMeta+a')
    await page.keyboard.press('Delete')
    await waitForPaint(page, serviceName(0))
    await page.keyboard.press('Escape')
    return time
  }), 50, 'ms')

  const nodes = [], services = []
  for (let run = 0; run < 5; run++) {
    nodes.push(await measureKeyPress(page, '4', 'node-1', serviceName(1000)))
    services.push(await measureKeyPress(page, '3', serviceName(1000)))
  }
  reportResult('services to nodes', nodes, 50, 'ms')
  reportResult('nodes to services', services, 50, 'ms')

  const tabs = await Promise.all(Array.from({length: 8}, () => context.newPage()))
  for (const tab of tabs) await tab.goto(`${proxy.url}ui/dc1/services`)
  await delay(8000) // until the connections of the first requests are closed
  reportResult('streams of 9 tabs', [proxy.streams], 1)
  reportResult('connections of 9 tabs', [proxy.connections], 2)
  for (const tab of tabs) await tab.close()

  // Heap of the tab after a garbage collection, before and after many changes.
  const session = await context.newCDPSession(page)
  await session.send('Performance.enable')
  const measureHeap = async () => {
    await session.send('HeapProfiler.collectGarbage')
    const {metrics} = await session.send('Performance.getMetrics')
    return metrics.find((m) => m.name === 'JSHeapUsedSize').value / 1e6
  }
  const churn = async (minutes) => {
    const end = Date.now() + minutes * 60_000
    for (let i = 0; Date.now() < end; i++) {
      const next = Date.now() + 1000
      await agent.register(Array.from({length: 100}, (_, j) => ({name: serviceName((i * 100 + j) % count), node: `node-${((i * 100 + j) % count) % 50}`, tags: [`change-${i}`]})))
      await delay(Math.max(0, next - Date.now()))
    }
  }
  await churn(1) // warm up: updated rows take a little more memory than the initial ones
  const before = await measureHeap()
  await churn(Number(options.minutes))
  const after = await measureHeap()
  reportResult(`memory after ${options.minutes} min of 100 changes/s`, [after], 150, 'MB')
  reportResult('growth of the memory in this time', [after - before], 5, 'MB')
  proxy.close()
} finally {
  await browser.stop()
  await agent.kill()
}
process.exit(missed ? 1 : 0)
