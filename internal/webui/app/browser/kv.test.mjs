// The KV screen: the tree, the editor, multi-key operations and concurrent writers.
import assert from 'node:assert/strict'
import {readFileSync} from 'node:fs'
import {waitUntil} from './agents.mjs'
import {agent, browser, hostile, test} from './shared.mjs'

const editURL = (key) => `${agent.url}/ui/dc1/kv/${encodeURIComponent(key)}/edit`
const putKey = (key, value) => agent.api('PUT', `kv/${encodeURIComponent(key)}`, value)

async function readValue(key) {
  const [row] = await agent.api('GET', `kv/${encodeURIComponent(key)}`)
  return Buffer.from(row.Value ?? '', 'base64').toString()
}

test('a key is found in the tree, edited and saved with the keyboard alone', async (t) => {
  await putKey('tree/app/mode', 'slow\r\nsafe\r\n')
  const page = await browser.page(t)
  await page.goto(`${agent.url}/ui/dc1/kv/`)
  await page.getByRole('row', {name: /tree\/$/}).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('app/mode')
  await page.getByRole('row', {name: /tree\/app\/mode/}).waitFor()
  await page.keyboard.press('Enter')
  await page.keyboard.press('Enter')
  await page.getByRole('article', {name: 'tree/app/mode'}).waitFor()
  await page.keyboard.press('e')
  const field = page.getByRole('textbox', {name: 'Value of tree/app/mode'})
  await field.waitFor()
  await page.keyboard.press('Control+Home')
  await page.keyboard.type('very ')
  await page.keyboard.press('Control+s')
  await waitUntil('the saved value', async () => (await readValue('tree/app/mode')) === 'very slow\r\nsafe\r\n')
  await page.keyboard.press('Escape')
  await field.waitFor({state: 'detached'})
  await page.keyboard.press('Escape')
  await page.getByRole('article').waitFor({state: 'detached'})
})

test('two windows change a key: no line is lost', async (t) => {
  const lines = (changed = {}) => ['a', 'b', 'c', 'd', 'e', 'f', 'g'].map((line, i) => changed[i] ?? line).join('\n')
  await putKey('conflict', lines())
  const [first, second] = await Promise.all([browser.window(t), browser.window(t)].map(async (window) => (await window).newPage()))
  const edit = async (page) => {
    await page.goto(editURL('conflict'))
    await page.getByRole('button', {name: /^Edit/}).click()
    return page.getByRole('textbox', {name: 'Value of conflict'})
  }
  const [mine, theirs] = await Promise.all([edit(first), edit(second)])
  await mine.fill(lines({0: 'my a', 6: 'my g'}))
  await theirs.fill(lines({0: 'their a', 3: 'their d'}))
  await theirs.press('Control+s')

  // The first window sees the change before it saves. It merges separate edits, and prompts for the conflicting ones.
  await first.getByText('Someone else changed this key').waitFor()
  await mine.press('Control+s')
  const merged = first.getByRole('button', {name: 'Use merged'})
  await merged.waitFor()
  assert.equal(await merged.isDisabled(), true)
  assert.equal(await first.getByRole('button', {name: /^Save/}).getAttribute('aria-disabled'), 'true')
  assert.equal(await readValue('conflict'), lines({0: 'their a', 3: 'their d'}), 'nothing is written before the choice')
  await first.getByRole('button', {name: 'Both', exact: true}).click()
  await merged.click()
  const all = lines({0: 'their a\nmy a', 3: 'their d', 6: 'my g'})
  assert.equal(await mine.inputValue(), all)
  await mine.press('Control+s')
  await waitUntil('the merged value', async () => (await readValue('conflict')) === all)
  await waitUntil('the other window to update', async () => (await theirs.inputValue()) === all)
})

test('a change that the page does not know yet is not overwritten', async (t) => {
  await putKey('unknown', 'first\n')
  const page = await browser.page(t, {allow: /409/})
  await page.goto(editURL('unknown'))
  await page.getByRole('button', {name: /^Edit/}).click()
  const field = page.getByRole('textbox', {name: 'Value of unknown'})
  await field.fill('mine\n')
  // Both happen before the page can handle what the change stream sends.
  await field.evaluate((field, url) => {
    const other = new XMLHttpRequest()
    other.open('PUT', url, false)
    other.send('theirs\n')
    field.dispatchEvent(new KeyboardEvent('keydown', {key: 's', ctrlKey: true, bubbles: true, cancelable: true}))
  }, `${agent.url}/v1/kv/unknown`)
  await page.getByRole('button', {name: 'Use merged'}).waitFor()
  assert.equal(await readValue('unknown'), 'theirs\n')
})

test('a deleted key can be restored, with its flags', async (t) => {
  await agent.api('PUT', 'kv/undo%2Fone?flags=18446744073709551615', 'value')
  const page = await browser.page(t)
  await page.goto(editURL('undo/one'))
  await page.getByRole('button', {name: 'Delete', exact: true}).click()
  await waitUntil('the deletion', async () => (await fetch(`${agent.url}/v1/kv/undo/one`)).status === 404)
  await page.getByRole('button', {name: /^Undo/}).click()
  // Not parsed: JSON.parse would round the flags.
  const restored = async () => /"Flags": ?18446744073709551615,/.test(await (await fetch(`${agent.url}/v1/kv/undo/one`)).text())
  await waitUntil('the key with its flags', restored)

  // Deleted in the tree, where it was the last key of its prefix: no other prefix is selected. The list of deleted keys has it.
  await page.goto(`${agent.url}/ui/dc1/kv/undo%2F`)
  await page.getByRole('row', {name: /^one$/}).click({position: {x: 300, y: 10}})
  await page.keyboard.press('Delete')
  await page.getByText('No keys under undo/').waitFor()
  await page.getByRole('row', {name: /undo\/$/}).waitFor({state: 'detached'})
  assert.equal(await page.getByRole('row', {selected: true}).count(), 0)
  await page.getByRole('button', {name: 'Deleted keys…'}).click()
  await page.getByRole('listitem').filter({hasText: 'undo/one'}).getByRole('button', {name: 'Restore'}).click()
  await waitUntil('the restored key', restored)
})

test('a key whose name browsers resolve in paths is edited, deleted and restored', async (t) => {
  for (const key of ['.', 'dots/../key']) {
    const read = async () => (await agent.api('PUT', 'txn', [{KV: {Verb: 'get-or-empty', Key: key}}])).Results[0].KV
    await agent.api('PUT', 'txn', [{KV: {Verb: 'set', Key: key, Value: Buffer.from('first').toString('base64')}}])
    const page = await browser.page(t)
    await page.goto(`${agent.url}/ui/dc1/kv/${key === '.' ? '' : 'dots%2F..%2F'}`)
    await page.getByRole('row', {name: key.split('/').at(-1), exact: true}).getByRole('link').click()
    await page.getByRole('article', {name: key, exact: true}).waitFor()
    await page.keyboard.press('e')
    await page.getByRole('textbox', {name: `Value of ${key}`}).fill('second')
    await page.keyboard.press('Control+s')
    await waitUntil('the saved value', async () => (await read()).Value === Buffer.from('second').toString('base64'))
    await page.keyboard.press('Escape')
    await page.getByRole('button', {name: 'Delete', exact: true}).click()
    await waitUntil('the deletion', async () => !(await read()).CreateIndex)
    await page.goto(`${agent.url}/ui/dc1/kv/`)
    await page.getByRole('button', {name: 'Deleted keys…'}).click()
    await page.getByRole('listitem').filter({has: page.getByRole('link', {name: key, exact: true})}).getByRole('button', {name: 'Restore'}).click()
    await waitUntil('the restored value', async () => (await read()).Value === Buffer.from('second').toString('base64'))
  }
})

test('a prefix is renamed as a whole, and leaves its neighbors alone', async (t) => {
  // The first prefix of all: keys of other tests would move its rows.
  for (const key of ['+names/old/a', '+names/old/b/c', '+names/older']) await putKey(key, key)
  const page = await browser.page(t, {allow: /404/}) // from checking whether there are keys under +names/new/
  await page.goto(`${agent.url}/ui/dc1/kv/%2Bnames%2F`)
  await page.getByRole('row', {name: /config\/$/}).waitFor() // the last level to arrive
  const row = page.getByRole('row', {name: /old\/$/}), before = await row.boundingBox()
  await row.click()
  await page.getByRole('row', {name: /old\/$/, selected: true}).waitFor()
  assert.deepEqual(await row.boundingBox(), before, 'the row has moved from under the pointer')
  await page.keyboard.press('r')
  await page.getByRole('textbox', {name: 'New name'}).fill('+names/new/')
  await page.keyboard.press('Enter')
  await page.getByRole('dialog').getByText('ctl kv mv -recurse +names/old/ +names/new/').waitFor()
  await page.getByRole('dialog').getByRole('button', {name: 'Rename'}).click()
  await waitUntil('the new names', async () => (await agent.api('GET', 'kv/%2Bnames/new/?keys')).length === 2)
  assert.deepEqual(await agent.api('GET', 'kv/%2Bnames/old?keys'), ['+names/older'])
})

test('exported keys can be imported', async (t) => {
  await putKey('copies/a', 'one')
  await putKey('copies/b', '\u0000binary')
  const page = await browser.page(t)
  let file = ''
  page.on('filechooser', (chooser) => chooser.setFiles(file))
  await page.goto(`${agent.url}/ui/dc1/kv/`)
  await page.getByRole('row', {name: /copies\/$/}).click()
  const downloading = page.waitForEvent('download')
  await page.keyboard.press('x')
  file = await (await downloading).path()
  assert.equal(JSON.parse(readFileSync(file, 'utf8')).length, 2)
  await agent.api('DELETE', 'kv/copies/a')
  await putKey('copies/b', 'changed')
  await page.keyboard.press('I')
  await page.getByText('1 existing key will be overwritten').waitFor()
  await page.getByRole('dialog').getByRole('button', {name: 'Import'}).click()
  await waitUntil('the imported keys', async () => (await readValue('copies/b')) === '\u0000binary' && (await readValue('copies/a')) === 'one')
})

test('keys with difficult names and values are shown as they are', async (t) => {
  const names = ['..', 'a//b', `hostile/${hostile.markup}`, `hostile/${hostile.direction}`, 'hostile/100%']
  for (const Key of names) await agent.api('PUT', 'txn', [{KV: {Verb: 'set', Key, Value: Buffer.from(hostile.script).toString('base64')}}])
  await putKey('hostile/binary', '\u0000\u0001')
  await putKey('hostile/password', 'hunter2')
  await putKey('hostile/', 'the value of a prefix')
  const page = await browser.page(t)
  for (const key of names) {
    await page.goto(key === '..' ? `${agent.url}/ui/dc1/kv?key=..` : editURL(key))
    await page.getByRole('article').getByText(hostile.script).waitFor()
    await page.keyboard.press('e')
    assert.equal(await page.getByRole('article').getByRole('textbox').inputValue(), hostile.script, key)
    assert.notEqual(await page.title(), 'ran')
  }
  await page.goto(`${agent.url}/ui/dc1/kv/hostile%2F`)
  await page.getByRole('link', {name: 'Show value'}).click()
  await page.getByRole('article').getByText('the value of a prefix').waitFor()
  await page.goto(editURL('hostile/binary'))
  await page.getByText('00000000  00 01').waitFor()
  assert.equal(await page.getByRole('button', {name: /^Edit/}).getAttribute('aria-disabled'), 'true')
  await page.goto(editURL('hostile/password'))
  await page.getByText('This value is hidden').waitFor()
  assert.equal(await page.getByText('hunter2').count(), 0)
  await page.getByRole('button', {name: 'Show value'}).click()
  await page.getByText('hunter2').waitFor()
})
