// Acts with the keyboard alone: where the focus is before, during and after them.
import assert from 'node:assert/strict'
import {generateKeyPairSync} from 'node:crypto'
import {until} from './agents.mjs'
import {agent, browser, guarded, root, test} from './shared.mjs'

/** What has the focus: its role or element, its name, and the selected row of a table. */
const focus = (page) => page.evaluate(() => {
  const e = document.activeElement
  const row = document.getElementById(e.getAttribute('aria-activedescendant') ?? '')
  return [e.getAttribute('role') ?? e.localName, e.getAttribute('aria-label') ?? '', row?.innerText.split(/\s+/)[0] ?? ''].join(' ').trim()
})
const focused = (page, want) => until(`the focus on ${want}`, async () => (await focus(page)) === want || Promise.reject(new Error(await focus(page))))

test('the focus returns from dialogs and pages, and survives the end of its row', async (t) => {
  await agent.register([{node: 'old1', name: 'retired', id: 'retired-1'}, {node: 'old1', name: 'retired', id: 'retired-2'}])
  const page = await (await browser.window(t)).newPage()
  const keys = async (...all) => { for (const key of all) await page.keyboard.press(key) }
  await page.goto(`${agent.url}/ui/dc1/services`)
  await page.getByRole('row', {name: /^retired/}).waitFor()
  await keys('/')
  await page.keyboard.type('retired')
  await keys('Enter', 'Enter')
  await page.getByRole('row', {name: /retired-1/}).waitFor()

  await keys('Home', 'Delete', 'Escape')
  await focused(page, 'grid instances old1')
  await keys('Delete', 'Tab', 'Enter')
  await page.getByRole('row').nth(2).waitFor({state: 'detached'})
  await focused(page, 'grid instances old1')
  await keys('Delete', 'Tab', 'Enter')
  await page.getByText('There is no service retired').waitFor()
  await focused(page, 'main')

  // The list shows the row from which the page was opened.
  await keys('3')
  await page.getByRole('grid', {name: 'services'}).getByRole('row').nth(2).waitFor()
  await keys('Home', 'ArrowDown')
  await until('a row', async () => /^grid services ./.test(await focus(page)))
  const row = await focus(page)
  await keys('Enter')
  await page.getByRole('grid', {name: 'instances'}).waitFor()
  await keys('Escape')
  await focused(page, row)

  // The buttons for a row change while the focus moves to them.
  await page.goto(`${agent.url}/ui/dc1/kv`)
  await page.getByRole('row', {name: /config/}).waitFor()
  await keys('ArrowDown', 'Shift+Tab')
  await focused(page, 'button')
  await keys('Tab', 'Tab')
  await until('the focus behind the table', async () => !(await focus(page)).startsWith('grid'))
})

test('keys act on the row that has the focus, and lists add only what was chosen', async (t) => {
  const {publicKey} = generateKeyPairSync('ec', {namedCurve: 'P-256', publicKeyEncoding: {type: 'spki', format: 'pem'}, privateKeyEncoding: {type: 'pkcs8', format: 'pem'}})
  await guarded.api('PUT', 'acl/auth-method', {Name: 'builds', Type: 'jwt', Config: {JWTValidationPubKeys: [publicKey]}}, root)
  t.after(() => guarded.api('DELETE', 'acl/auth-method/builds', undefined, root))
  await guarded.api('PUT', 'acl/binding-rule', {AuthMethod: 'builds', BindType: 'role', BindName: 'operators'}, root)
  const window = await browser.window(t, {allow: /40[134]/})
  await window.addInitScript(([name, secret]) => location.protocol === 'http:' && sessionStorage.setItem(name, secret), [`ctl-token ${guarded.url}/ui/`, root])
  const page = await window.newPage()
  await page.goto(`${guarded.url}/ui/dc1/acls/roles`)
  await page.getByRole('row', {name: /^operators/}).waitFor()
  await page.keyboard.press('n')
  await page.keyboard.type('keyboard')
  const list = page.getByLabel('Add a policy')
  await list.focus()
  await page.keyboard.type('policy builders') // passes other policies that begin so
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  assert.equal(await page.getByLabel('Rights from').inputValue(), 'policy builders')
  await page.keyboard.press('Control+Enter')
  await page.getByRole('row', {name: /^keyboard/}).waitFor()

  // The page of an auth method has acts for it, and for its rules.
  await page.goto(`${guarded.url}/ui/dc1/acls/auth-methods/builds`)
  const rule = page.getByRole('row', {name: /role operators/})
  await rule.waitFor()
  await page.getByRole('grid').focus()
  await page.keyboard.press('Delete')
  await rule.waitFor({state: 'detached'})
  await page.keyboard.press('Control+z')
  await rule.waitFor()
})
