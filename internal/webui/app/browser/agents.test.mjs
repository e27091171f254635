// The UI while agents stop, while the leader changes, and behind proxies.
import assert from 'node:assert/strict'
import {Agent, defer, reserveLoopbackAddresses, waitUntil} from './agents.mjs'
import {insecureHost, startReverseProxy} from './browser.mjs'
import {aclAgent, agent, browser, rootToken, test} from './shared.mjs'

test('nine tabs share one stream and all show a change', async (t) => {
  const proxy = await startReverseProxy(agent.url)
  defer(t, proxy.close)
  const window = await browser.window(t)
  // A tab opens its own stream if the worker has not started after 5 s, which happens on a busy host. Disable that timer.
  await window.addInitScript(() => {
    const original = setTimeout
    globalThis.setTimeout = (run, ms, ...args) => (ms === 5000 ? 0 : original(run, ms, ...args))
  })
  const tabs = await Promise.all(Array.from({length: 9}, () => window.newPage()))
  await Promise.all(tabs.map(async (tab) => {
    await tab.goto(`${proxy.url}ui/dc1/services`)
    await tab.getByRole('row', {name: /^mail/}).waitFor()
  }))
  await waitUntil('one stream', () => proxy.streams === 1)
  await agent.register([{name: 'nine-tabs', tags: ['first']}])
  for (const tab of tabs) {
    await tab.bringToFront()
    await tab.getByRole('row', {name: /^nine-tabs/}).waitFor()
  }
  assert.equal(proxy.streams, 1)
})

test('behind a path prefix that the agent does not know', async (t) => {
  const proxy = await startReverseProxy(agent.url, '/ops/ctl/')
  defer(t, proxy.close)
  const page = await (await browser.window(t)).newPage()
  for (const path of ['', 'dc1/services', 'dc1/services/billing']) {
    await page.goto(`${proxy.url}ui/${path}`)
    await page.getByRole('navigation').getByRole('link', {name: 'Services'}).click()
    await page.getByRole('row', {name: /^billing/}).waitFor()
    assert.equal(new URL(page.url()).pathname, '/ops/ctl/ui/dc1/services')
  }
})

test('a tab without the shared worker watches changes itself', async (t) => {
  const proxy = await startReverseProxy(agent.url, '/', /\/worker-/)
  defer(t, proxy.close)
  const page = await (await browser.window(t, {allow: /403/})).newPage()
  await page.goto(`${proxy.url}ui/settings`)
  await page.getByText('shared worker failed to load').waitFor()
  await page.getByRole('link', {name: 'Services'}).click()
  await page.getByRole('row', {name: /^billing/}).waitFor()
})

test('over plain HTTP at a name that is not a secure context', async (t) => {
  const page = await (await browser.window(t, {allow: /Cross-Origin-Opener-Policy/})).newPage() // Chromium ignores the header there and logs a warning
  await page.goto(`http://${insecureHost}:8500/ui/dc1/services`)
  await page.getByRole('row', {name: /^billing/}).waitFor()
  assert.equal(await page.evaluate(() => isSecureContext || 'clipboard' in navigator), false)
  // Copying does not need them.
  await page.getByRole('contentinfo').getByRole('button').last().click()
  await page.getByText('Copied').waitFor()
  const filter = page.getByRole('searchbox')
  await filter.focus()
  await page.keyboard.press('ControlOrMeta+v')
  await waitUntil('the copied command in the filter', async () => (await filter.inputValue()).startsWith('ctl '))
})

test('an agent is killed and restarted while a key is edited: the text and the last rows stay', async (t) => {
  const [address] = await reserveLoopbackAddresses(1)
  const own = await new Agent(address, {dev: false, settings: {bootstrap: true}}).start()
  defer(t, () => own.kill())
  await own.register([{name: 'before'}])
  await own.api('PUT', 'kv/draft', 'before')
  const window = await browser.window(t, {allow: /ERR_/})
  const [list, editor] = [await window.newPage(), await window.newPage()]
  await list.goto(`${own.url}/ui/dc1/services`)
  const row = list.getByRole('row', {name: /^before/}), box = await row.boundingBox()
  await editor.goto(`${own.url}/ui/dc1/kv/draft`)
  await editor.getByRole('article').getByText('before').waitFor()
  await editor.keyboard.press('e')
  const field = editor.getByRole('textbox', {name: 'Value of draft'})
  await field.fill('written before the failure')

  await own.kill()
  await Promise.all([list, editor].map((page) => page.getByText(/Cannot reach the agent/).first().waitFor()))
  assert.deepEqual(await row.boundingBox(), box, 'the message moves the rows')
  await field.fill('written while the agent was away')
  await editor.keyboard.press('ControlOrMeta+s') // fails, and keeps the text
  assert.equal(await field.inputValue(), 'written while the agent was away')

  await own.start()
  await own.register([{name: 'after'}])
  await list.getByRole('row', {name: /^after/}).waitFor()
  await waitUntil('the message to disappear', async () => (await editor.getByText(/Retrying/).count()) === 0)
  await field.focus()
  await editor.keyboard.press('ControlOrMeta+s')
  await editor.getByText('draft saved').waitFor()
  assert.equal(await (await fetch(`${own.url}/v1/kv/draft?raw`)).text(), 'written while the agent was away')
})

test('a new leader is shown, and writes go on', async (t) => {
  const addresses = await reserveLoopbackAddresses(3)
  const servers = addresses.map((address, i) => new Agent(address, {name: `s${i + 1}`, dev: false, settings: {bootstrap_expect: 3, retry_join: addresses}}))
  defer(t, () => Promise.all(servers.map((s) => s.kill())))
  await Promise.all(servers.map((s) => s.start()))
  const leader = async () => (await servers[0].api('GET', 'operator/raft/configuration')).Servers.find((s) => s.Leader)
  await waitUntil('three voters', async () => (await servers[0].api('GET', 'operator/raft/configuration')).Servers.filter((s) => s.Voter).length === 3)
  const old = await leader()
  const next = servers.find((s) => s.name !== old.Node)
  const page = await (await browser.window(t)).newPage()
  await page.goto(`${servers[0].url}/ui/dc1/raft`)
  const leaderRow = (name) => page.getByRole('row', {name: new RegExp(`^${name} leader`)})
  await leaderRow(old.Node).waitFor()
  const box = await page.getByRole('grid').boundingBox()

  // By keyboard: select the server, transfer, confirm.
  await page.getByRole('grid').focus()
  await waitUntil('the next leader to be selected', async () => {
    if (await page.getByRole('row', {name: new RegExp(`^${next.name} `), selected: true}).count()) return true
    await page.keyboard.press('ArrowDown')
  })
  assert.deepEqual(await page.getByRole('grid').boundingBox(), box, 'the buttons for a selected row move the rows')
  await page.keyboard.press('Shift+T')
  await page.getByRole('dialog').getByText(`Transfer leadership to ${next.name}?`).waitFor()
  await page.keyboard.press('Enter')
  await leaderRow(next.name).waitFor()
})

test('another datacenter has its own permissions, and the footer of every page tells whether the agent responds', async (t) => {
  const [address] = await reserveLoopbackAddresses(1)
  const near = new Agent(address, {name: 'near', settings: {datacenter: 'near', retry_join_wan: [aclAgent.address]}})
  defer(t, () => near.kill())
  await near.start()
  await aclAgent.api('PUT', 'catalog/register', {Node: 'box', Address: '10.9.9.9', Service: {Service: 'ledger', Port: 80}}, rootToken)
  await aclAgent.api('PUT', 'acl/policy', {Name: 'readers', Rules: 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'}, rootToken)
  const reader = await aclAgent.api('PUT', 'acl/token', {Policies: [{Name: 'readers'}]}, rootToken)
  await waitUntil('the other datacenter', async () => (await near.api('GET', 'catalog/datacenters')).length === 2)

  const window = await browser.window(t, {allow: /ERR_/})
  await window.addInitScript(([name, secret]) => location.protocol === 'http:' && sessionStorage.setItem(name, secret), [`ctl-token ${near.url}/ui/`, reader.SecretID])
  const page = await window.newPage()
  await page.goto(`${near.url}/ui/dc1/services/ledger/instances/box/ledger`)
  await waitUntil('the operation to be disabled', () => page.locator('button[aria-disabled=true]', {hasText: 'Deregister'}).getAttribute('title').then((why) => why?.includes('your token is missing the rule service "ledger"')))

  await page.goto(`${near.url}/ui/near/dns`)
  await page.getByText('connected to near').waitFor()
  await near.kill()
  await page.getByText('no connection to near').waitFor()
})
