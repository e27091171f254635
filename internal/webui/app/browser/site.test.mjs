// The documentation site, opened from the disk as a reader without a server does.
import assert from 'node:assert/strict'
import {execFile} from 'node:child_process'
import {promisify} from 'node:util'
import {assertAccessible} from './browser.mjs'
import {waitTimeoutMs} from './agents.mjs'
import {browser, test} from './shared.mjs'

// Typical search queries, and the page that must be among the first three results.
const expectedResults = {
  'how to upgrade': 'how-to/upgrade',
  'move from consul': 'how-to/move-from-consul',
  'replace a dead server': 'how-to/replace-a-server',
  'restore a backup': 'how-to/back-up',
  'no cluster leader': 'how-to/recover',
  'ACL support disabled': 'how-to/access-control',
  'rotate certifcate': 'how-to/rotate-certificates',
  'what ports do I have to open': 'reference/ports',
  kubernetes: 'how-to/containers',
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
  await page.getByRole('link', {name: 'Rotate the gossip key'}).first().waitFor()
  for (const [query, wanted] of Object.entries(expectedResults)) {
    await page.getByRole('searchbox').fill(query)
    const found = await page.locator('.results a').evaluateAll(links => links.slice(0, 3).map(link => link.getAttribute('href') ?? ''))
    assert.ok(found.some(address => address.includes(`/${wanted}.html`)), `the first results for "${query}" are ${found.join(', ')}, want ${wanted}`)
  }
  await page.getByRole('searchbox').fill('gossip key')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', {name: 'Rotate the gossip key'}).waitFor()
  await page.getByRole('navigation', {name: 'Pages'}).getByRole('link', {name: 'Recover'}).click()
  await page.getByRole('heading', {name: 'Recover', exact: true}).waitFor()
})
