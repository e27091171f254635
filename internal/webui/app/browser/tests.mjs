// usage: scripts/browser.sh tests [TEXT]      runs the tests of the web UI in Chromium, or those with this text in their names.
// They are in the files NAME.test.mjs of this directory. They run in one process, several at a time, with the same
// browser and agents.
import {after, before, describe, it} from 'node:test'
import {readdirSync} from 'node:fs'
import {waitTimeoutMs} from './agents.mjs'
import {startFixtures, stopFixtures, tests} from './shared.mjs'

for (const file of readdirSync(new URL('.', import.meta.url)).sort()) {
  if (file.endsWith('.test.mjs')) await import(`./${file}`)
}
const text = process.argv.slice(2).join(' ')
const chosen = tests.filter(({name}) => name.includes(text))
if (chosen.length === 0) {
  console.error(`no test has ${JSON.stringify(text)} in its name`)
  process.exit(1)
}

describe('web UI', {concurrency: 3}, () => {
  before(startFixtures, {timeout: 2 * waitTimeoutMs})
  after(stopFixtures, {timeout: 2 * waitTimeoutMs})
  // Each wait in a test times out after waitTimeoutMs. This limit catches everything else, and names the test.
  for (const {name, run} of chosen) it(name, {timeout: 5 * waitTimeoutMs}, run)
})
