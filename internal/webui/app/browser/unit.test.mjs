// Runs the unit tests, NAME.test.ts next to the sources, in the engine that users run the code in.
import assert from 'node:assert/strict'
import {execFile} from 'node:child_process'
import {promisify} from 'node:util'
import {waitTimeoutMs} from './agents.mjs'
import {agent, browser, test} from './shared.mjs'

test('unit tests', async (t) => {
  const tools = new URL('../../../../scripts/tools', import.meta.url).pathname
  // The timeout includes downloading and compiling esbuild on a new host.
  const {stdout: script} = await promisify(execFile)(process.env.GO ?? 'go', ['run', '-C', tools, './webui', '-tests'], {maxBuffer: 1 << 26, timeout: 4 * waitTimeoutMs})
  const page = await browser.page(t, {allow: /favicon/})
  await page.goto(`${agent.url}/v1/status/leader`)
  await page.addScriptTag({type: 'module', content: script})
  await page.waitForFunction(() => 'tested' in window)
  const {passed, failures} = await page.evaluate(() => window.tested)
  assert.deepEqual(failures, [])
  assert.ok(passed > 0, 'there are no tests')
  t.diagnostic(`${passed} unit tests passed`)
})
