import MiniSearch from 'minisearch'

// Searches index.js, which is loaded when the field gets the focus.
const root = document.currentScript.dataset.root
const field = document.querySelector('input[type=search]')
const results = document.querySelector('.results')
// Reference pages contain most words and would crowd out the others, so they rank lower. The first matching pattern
// applies.
const ranks = [[/changelog|decisions|development/i, 0.3], [/options$|openapi|permissions/, 0.4], [/reference/, 0.7]]
const fillers = new Set('a an and do for have how i in is my no of on the to what with'.split(' '))
let index

// searchable is called by index.js.
window.searchable = entries => {
  index = new MiniSearch({
    fields: ['title', 'heading', 'terms', 'text'],
    storeFields: ['address', 'title', 'heading', 'text'],
    tokenize: text => text.split(/[^\p{L}\p{N}_]+/u), // The names of settings are single words.
    processTerm: word => fillers.has(word.toLowerCase()) ? null : word.toLowerCase(),
    searchOptions: {
      boost: {title: 4, heading: 3, terms: 3},
      boostDocument: (_id, _term, {address}) => ranks.find(([pattern]) => pattern.test(address))?.[1] ?? 1,
      prefix: word => word.length > 2, // "CA" would find "cache".
      fuzzy: word => word.length > 4 && 0.2, // "dry" would find "try".
    },
  })
  index.addAll(entries.map((entry, id) => ({...entry, id})))
  show()
}

// find returns the best section of each matching page, followed by up to two more sections per page.
function find(query) {
  const pages = [...Map.groupBy(index.search(query), ({title}) => title).values()].slice(0, 12)
  return [...pages.map(sections => sections[0]), ...pages.flatMap(sections => sections.slice(1, 3))].slice(0, 20)
}

// marked returns text as nodes, with the words highlighted.
function marked(text, words) {
  const any = new RegExp(`(${words.map(word => word.replace(/[^a-z0-9]/g, '\\$&')).join('|')})`, 'i')
  return text.split(any).map((part, i) => i % 2 ? Object.assign(document.createElement('mark'), {textContent: part}) : part)
}

function result(entry) {
  const words = entry.terms // as they are in the text
  const link = document.createElement('a')
  const excerpt = document.createElement('small')
  const at = Math.min(...words.map(word => entry.text.toLowerCase().indexOf(word)).filter(at => at >= 0), entry.text.length)
  const from = at < 80 || at === entry.text.length ? 0 : entry.text.indexOf(' ', at - 60) + 1
  excerpt.append(...marked(entry.text.slice(from, from + 180), words))
  link.append(...marked(entry.title + (entry.heading && ' › ' + entry.heading), words), excerpt)
  // Browsers scroll to the word if they can, otherwise to the heading.
  link.href = root + entry.address + (entry.address.includes('#') ? '' : '#') + ':~:text=' + encodeURIComponent(words[0])
  return link
}

function show() {
  results.hidden = !index || !field.value.trim()
  if (results.hidden) return
  const links = find(field.value).map(result)
  results.replaceChildren(...links.length ? links : [Object.assign(document.createElement('p'), {textContent: 'No results.'})])
}

field.addEventListener('focus', () => {
  if (index) show()
  else document.head.append(Object.assign(document.createElement('script'), {src: root + 'index.js'}))
})
field.addEventListener('input', show)
document.addEventListener('click', event => { if (!event.target.closest('search') || event.target.closest('a')) results.hidden = true })
document.addEventListener('keydown', event => {
  const links = [field, ...results.querySelectorAll('a')]
  const at = links.indexOf(document.activeElement)
  if (event.ctrlKey || event.metaKey || event.altKey) return
  if (event.key === '/' && at < 0) field.focus()
  else if (event.key === 'Escape') results.hidden = true
  else if (event.key === 'Enter' && at === 0 && links[1]) links[1].click()
  else if (event.key === 'ArrowDown' && at >= 0) links[Math.min(at + 1, links.length - 1)].focus()
  else if (event.key === 'ArrowUp' && at > 0) links[at - 1].focus()
  else return
  event.preventDefault()
})

// Scroll the current page's link into view.
const current = document.querySelector('nav [aria-current]')
if (current) current.closest('nav').scrollTop = current.offsetTop - innerHeight / 2

// A table that is too wide shows the cells of a row one after the other, with the names of their columns.
const tooWide = box => box.scrollWidth > box.clientWidth
for (const table of [...document.querySelectorAll('main table')].filter(tooWide)) {
  table.classList.add('flow')
  const columns = [...table.querySelectorAll('th')].map(head => head.textContent)
  for (const cell of columns.length > 2 ? table.querySelectorAll('td') : []) {
    if (cell.cellIndex > 0) cell.dataset.label = columns[cell.cellIndex]
  }
}
// Let the keyboard scroll long lines.
for (const box of [...document.querySelectorAll('main pre')].filter(tooWide)) box.tabIndex = 0
