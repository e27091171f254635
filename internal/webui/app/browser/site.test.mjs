// The documentation site, opened from the disk as a reader without a server does.
import assert from 'node:assert/strict'
import {execFile} from 'node:child_process'
import {promisify} from 'node:util'
import {assertAccessible} from './browser.mjs'
import {waitTimeoutMs} from './agents.mjs'
import {browser, test} from './shared.mjs'

// Typical search queries, and the page that must be among the first three results.
const expectedResults = {
  ACL: 'how-to/acls',
  mTLS: 'how-to/tls-cluster',
  CA: 'explanation/certificates',
  outage: 'how-to/disaster-recovery',
  quorum: 'how-to/disaster-recovery',
  'rolling upgrade': 'how-to/rolling-upgrades',
  backup: 'how-to/backup-and-restore',
  restore: 'how-to/backup-and-restore',
  sizing: 'how-to/production-checklist',
  troubleshooting: 'how-to/troubleshooting',
  federation: 'how-to/wan-federation',
  'leader election': 'explanation/failover',
  Docker: 'how-to/containers',
  Kubernetes: 'how-to/containers',
  Prometheus: 'how-to/monitoring',
  'service mesh': 'how-to/service-mesh',
  'health check': 'how-to/health-checks',
  'high CPU': 'how-to/troubleshooting',
  'peers.json': 'how-to/disaster-recovery',
  snapshot: 'how-to/backup-and-restore',
  firewall: 'reference/ports',
  benchmark: 'explanation/performance',
  Windows: 'reference/platforms',
  'gossip encryption': 'how-to/encrypt-gossip',
  'distributed lock': 'how-to/use-locks',
  'monitoring token': 'how-to/tokens',
  'how to upgrade': 'how-to/rolling-upgrades',
  'migrate from consul': 'how-to/migrate-from-consul',
  'replace a dead server': 'how-to/replace-a-server',
  'no cluster leader': 'how-to/troubleshooting',
  'ACL support disabled': 'how-to/acls',
  'rotate certifcate': 'how-to/rotate-certificates',
  'what ports do I have to open': 'reference/ports',
  retry_join: 'reference/configuration',
}

test('documentation site', async (t) => {
  const root = new URL('../../../../', import.meta.url)
  // The timeout includes compiling Hugo on a host without it.
  await promisify(execFile)('make', ['--no-print-directory', 'site'], {cwd: root, timeout: 4 * waitTimeoutMs})
  const page = await browser.page(t, {allow: /site\.css|preload assets/}) // Axe tries to fetch the styles, which fails on a disk.
  for (const [file, checked] of /** @type {const} */ ([['index.html', true], ['docs/how-to/doctor.html', true], ['docs/reference/configuration.html', false]])) {
    for (const [width, colorScheme] of /** @type {const} */ ([[1280, 'light'], [390, 'dark']])) {
      await page.emulateMedia({colorScheme})
      await page.setViewportSize({width, height: 800})
      await page.goto(new URL(`build/site/${file}`, root).href)
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${file} scrolls sideways at ${width} px`)
      if (checked) await assertAccessible(page, `${file} at ${width} px`)
    }
  }
  await page.keyboard.press('/')
  await page.keyboard.type('gossip key')
  await page.getByRole('link', {name: 'Rotate the gossip encryption key'}).first().waitFor()
  const misses = []
  for (const [query, wanted] of Object.entries(expectedResults)) {
    await page.getByRole('searchbox').fill(query)
    const found = await page.locator('.results a').evaluateAll(links => links.slice(0, 3).map(link => link.getAttribute('href') ?? ''))
    if (!found.some(address => address.includes(`/${wanted}.html`))) misses.push(`"${query}" finds ${found.join(', ')}, want ${wanted}`)
  }
  assert.deepEqual(misses, [])
  await page.getByRole('searchbox').fill('gossip key')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', {name: 'Rotate the gossip encryption key'}).waitFor()
  await page.getByRole('navigation', {name: 'Pages'}).getByRole('link', {name: 'Disaster recovery'}).click()
  await page.getByRole('heading', {name: 'Disaster recovery', exact: true}).waitFor()
})
