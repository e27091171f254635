// Node operations and the DNS screen.
import assert from 'node:assert/strict'
import {waitUntil} from './agents.mjs'
import {agent, browser, test} from './shared.mjs'

test('a node is put into maintenance with a reason, and undo ends it', async (t) => {
  const page = await browser.page(t)
  const findMaintenanceCheck = async () => (await agent.api('GET', 'health/node/n1')).find((c) => c.CheckID === '_node_maintenance')
  await page.goto(`${agent.url}/ui/dc1/nodes`)
  await page.getByRole('row', {name: /^n1 /}).click()
  await page.keyboard.press('Shift+M')
  await page.getByRole('dialog').getByRole('textbox').fill('new disk')
  await page.keyboard.press('Enter')
  await page.getByRole('row', {name: /^n1 .*new disk/}).waitFor()
  await waitUntil('the check of the maintenance mode', findMaintenanceCheck)
  await page.getByRole('button', {name: 'Undo'}).click()
  await waitUntil('the end of the maintenance', async () => !(await findMaintenanceCheck()))
  await page.getByRole('row', {name: /^n1 .*new disk/}).waitFor({state: 'detached'})

  // The toast about the end of maintenance replaces the one about its start.
  await page.getByRole('button', {name: /^Maintenance…/}).click()
  await page.getByRole('dialog').getByRole('button', {name: 'Start maintenance'}).click()
  await page.getByText('n1 is in maintenance').waitFor()
  await page.getByRole('button', {name: /^End maintenance/}).click()
  await page.getByText('n1 is out of maintenance').waitFor()
  assert.equal(await page.getByText('n1 is in maintenance').count(), 0)
})

test('a node without an agent is deregistered, one with an agent is not', async (t) => {
  await agent.register([{name: 'old', node: 'retired1', status: 'passing'}])
  const page = await browser.page(t)
  await page.goto(`${agent.url}/ui/dc1/nodes/retired1`)
  await page.getByRole('button', {name: /^Deregister…/}).click()
  await page.getByRole('dialog').getByText('1 service instance on this node').waitFor()
  await page.keyboard.press('Enter') // this cannot be undone, so "Cancel" has the focus
  await page.getByRole('dialog').waitFor({state: 'detached'})
  await page.getByRole('button', {name: /^Deregister…/}).click()
  await page.getByRole('dialog').getByRole('button', {name: 'Deregister'}).click()
  await page.getByText('Node retired1 not found').waitFor()

  await page.goto(`${agent.url}/ui/dc1/nodes/n1`)
  const button = page.getByRole('button', {name: /^Deregister…/})
  await waitUntil('the button to be disabled', async () => (await button.getAttribute('aria-disabled')) === 'true')
  assert.match(await button.getAttribute('title'), /is alive and would register the node again/)
})

test('DNS shows the records of a name, or why there are none', async (t) => {
  const page = await browser.page(t)
  const queryName = async (name) => {
    await page.getByRole('textbox', {name: 'Name'}).fill(name)
    await page.keyboard.press('Enter')
  }
  await page.goto(`${agent.url}/ui/dc1/dns`)
  await queryName('billing.service.consul')
  await page.getByRole('cell', {name: '1 1 7001 app1.node.dc1.consul.'}).waitFor()
  await queryName('none.service.consul')
  await page.getByText('Service none is not registered.').waitFor()
  await page.getByText(`dig @${agent.address} -p 8600`).waitFor()
  await queryName('billing.service.dc9.consul')
  await page.getByText('Datacenter dc9 not found.').waitFor()
  await queryName('v9.billing.service.consul')
  await page.getByText('billing has 2 instances, but none with the tag v9.').waitFor()
  // Escape leaves the field, so that shortcuts work again.
  await page.keyboard.press('Escape')
  await page.keyboard.press('7')
  const transfer = page.getByRole('button', {name: /^Transfer leadership/})
  await transfer.click({force: true})
  await page.getByText('select one of the servers first').waitFor()
})

test('a failing sidecar is shown in the row of its service, and does not make its node critical', async (t) => {
  const register = (Service, Status) => agent.api('PUT', 'catalog/register', {
    Node: 'meshed', Address: '10.0.9.1', Service, Check: {CheckID: Service.Service, ServiceID: Service.Service, Status, Output: 'connection refused'},
  })
  await register({Service: 'ledger', Port: 80}, 'passing')
  await register({Service: 'ledger-envoy', Port: 81, Kind: 'connect-proxy', Proxy: {DestinationServiceName: 'ledger'}}, 'critical')
  const page = await browser.page(t)
  await page.goto(`${agent.url}/ui/dc1/services?filter=ledger`)
  await page.getByRole('row', {name: /ledger.*critical.*proxy: connection refused/}).waitFor()
  assert.equal(await page.getByRole('row', {name: 'ledger'}).count(), 1)
  await page.goto(`${agent.url}/ui/dc1/nodes?filter=meshed`)
  await page.getByRole('row', {name: /meshed.*passing.*1 of 2 services failing/}).waitFor()
})
