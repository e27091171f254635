# The documentation site: Hugo renders the Markdown files of the tree as they are. `make site` writes it to build/site.
# All links are relative and name files, so that the site works under any path and from disk.
title: ctl
uglyURLs: true
publishDir: build/site
resourceDir: build/hugo
build: {noJSConfigInAssets: true}
disablePathToLower: true
disableKinds: [section, taxonomy, term, sitemap, RSS]
markup:
  goldmark:
    renderer: {unsafe: true} # <picture> with an image for the dark scheme
    extensions: {typographer: false} # it changes --option to –option
  highlight: {codeFences: false}
  tableOfContents: {endLevel: 3}
module:
  mounts:
    - {source: README.md, target: content/_index.md}
    - {source: CHANGELOG.md, target: content/CHANGELOG.md}
    - {source: CONTRIBUTING.md, target: content/CONTRIBUTING.md}
    - {source: SECURITY.md, target: content/SECURITY.md}
    - {source: docs/README.md, target: content/docs/README.md}
    - {source: docs/tutorials, target: content/docs/tutorials}
    - {source: docs/how-to, target: content/docs/how-to}
    - {source: docs/reference, target: content/docs/reference}
    - {source: docs/explanation, target: content/docs/explanation}
    - {source: docs/decisions, target: content/docs/decisions}
    - {source: docs/development, target: content/docs/development}
    - {source: docs/changelog/unreleased/README.md, target: content/docs/changelog/unreleased/README.md}
    - {source: docs/images, target: static/docs/images}
    - {source: scripts/tools/site/layouts, target: layouts}
    - {source: scripts/tools/site/assets, target: assets}
    - {source: scripts/tools/site/node_modules/minisearch/dist/es, target: assets/minisearch}
    - {source: scripts/tools/site/node_modules/minisearch/LICENSE.txt, target: static/minisearch-license.txt}
    # files that pages link to; links to other files lead to GitHub
    - {source: internal/httpapi/openapi/openapi.json, target: assets/internal/httpapi/openapi/openapi.json}
    - {source: configs/deploy, target: assets/configs/deploy}
    - {source: internal/webui/app/src/ui/ui.css, target: assets/ui.css}
