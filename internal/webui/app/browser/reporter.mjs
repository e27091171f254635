// Prints each test with its duration, and the errors of failed ones.
import {inspect} from 'node:util'

const formatSeconds = (ms) => `${(ms / 1000).toFixed(1).padStart(5)} s`

export default async function* (events) {
  const startedAt = Date.now()
  let passed = 0
  const failed = []
  for await (const {type, data} of events) {
    if (type === 'test:diagnostic' && data.nesting > 0) yield `          ${data.message}\n`
    const suite = data.details?.type === 'suite'
    if (type === 'test:pass' && !suite) {
      passed++
      yield `✔ ${formatSeconds(data.details.duration_ms)}  ${data.name}\n`
    }
    if (type !== 'test:fail') continue
    const {error} = data.details
    // If the agents or the browser do not start, the suite has the error and its tests are canceled.
    if (error.failureType === 'subtestsFailed' || error.failureType === 'cancelledByParent') continue
    failed.push(data.name)
    yield `✖ ${formatSeconds(data.details.duration_ms)}  ${data.name}\n${inspect(error.cause ?? error).replace(/^/gm, '    ')}\n`
  }
  yield `${passed} passed, ${failed.length} failed, in ${formatSeconds(Date.now() - startedAt).trim()}\n`
  for (const name of failed) yield `failed: ${name}\n`
}
