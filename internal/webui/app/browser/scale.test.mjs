// 5,000 services.
import assert from 'node:assert/strict'
import {Agent, defer, reserveLoopbackAddresses, waitUntil} from './agents.mjs'
import {browser, test} from './shared.mjs'

test('5,000 services: only visible rows are in the page, and all can be found', async (t) => {
  const [address] = await reserveLoopbackAddresses(1)
  const own = await new Agent(address).start()
  defer(t, () => own.kill())
  const name = (i) => `service-${String(i).padStart(4, '0')}`
  await own.register(Array.from({length: 5000}, (_, i) => ({name: name(i), node: `node-${i % 50}`})))
  const page = await (await browser.window(t)).newPage()
  await page.goto(`${own.url}/ui/dc1/services?sort=Service`)
  await page.getByText(/^500[01] services/).waitFor()
  assert.ok(await page.getByRole('row').count() < 100)
  await page.getByRole('grid').focus()
  await page.keyboard.press('End')
  await page.getByRole('row', {name: name(4999)}).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('service-2345')
  await waitUntil('one row and the heading', async () => (await page.getByRole('row').count()) === 2)
  await page.keyboard.press('Enter')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', {name: name(2345)}).waitFor()
  await page.keyboard.press('Escape')
  await waitUntil('the filter to be kept', () => new URL(page.url()).searchParams.get('filter') === 'service-2345')
})
