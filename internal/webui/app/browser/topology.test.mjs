// The mesh topology screens.
import {agent, browser, test} from './shared.mjs'

test('topology: why traffic fails, until it works', async (t) => {
  const register = (name, upstreams = []) => agent.api('PUT', 'catalog/register', {
    Node: 'shop1', Address: '10.0.0.9', Service: {Service: `${name}-proxy`, Kind: 'connect-proxy', Port: 21000, Proxy: {DestinationServiceName: name, Upstreams: upstreams}},
  })
  await register('till', [{DestinationName: 'stock', LocalBindPort: 9191}])
  const page = await browser.page(t)
  await page.goto(`${agent.url}/ui/dc1/services/till/calls`)
  await page.getByRole('row', {name: /127\.0\.0\.1:9191/}).getByText('stock is not registered').waitFor()
  await page.getByRole('link', {name: 'till', exact: true}).first().click()
  await page.getByRole('status').getByText('Connections will fail').waitFor()
  await register('stock')
  await page.getByText('Connections should succeed').waitFor()
  await agent.api('PUT', 'config', {Kind: 'service-intentions', Name: 'stock', Sources: [{Name: 'till', Action: 'deny'}]})
  await page.getByText('ctl intention create -replace till stock').waitFor()
})
