#!/usr/bin/env bash
# Builds the manual as a website in site/ with mdBook, and checks its links and anchors with lychee. The navigation
# has the sections and pages of docs/README.md, in the same order, and then those of docs/internals/README.md.
set -euo pipefail
cd "$(dirname "$0")/.."

mdbook=0.5.2
lychee=0.23.0
repository=https://github.com/droverhq/drover

fail() {
  echo "site: $*" >&2
  exit 1
}

tools=$PWD/bin/mdbook-$mdbook-lychee-$lychee
PATH=$tools/bin:$PATH
if [[ $(mdbook --version 2>&1) != "mdbook v$mdbook" || $(lychee --version 2>&1) != "lychee $lychee" ]]; then
  command -v micromamba >/dev/null || fail "install mdBook $mdbook and lychee $lychee, or micromamba to download them"
  micromamba create -y -q -p "$tools" -c conda-forge "mdbook=$mdbook" "lychee=$lychee" >/dev/null
fi

# navigation prints mdBook's SUMMARY.md. A page's first heading is its title.
navigation() {
  local line page
  echo '[Drover manual](index.md)'
  grep -oE '^## .*|\]\([a-z][^):#]*\.md' docs/README.md | awk '!seen[$0]++' | while read -r line; do
    if [[ $line == '## '* ]]; then
      printf '\n%s\n\n' "${line#\#}"
    else
      page=${line#']('}
      echo "- [$(sed -n '/^# /{s///p;q;}' "docs/$page")](${page/README.md/index.md})"
    fi
  done
  sed -nE 's|^\* (\[.*\]\()([a-z]+\.md\))$|  - \1internals/\2|p' docs/internals/README.md
}

# lychee takes placeholders such as scheme://host:port for file names.
check_links() { lychee --offline --include-fragments --no-progress --exclude '^file:.*/[a-z]+:/' "$@"; }

# Links that leave docs/ can be checked only here, because the site points them to the repository.
check_links 'docs/**/*.md'

book=$(mktemp -d)
trap 'rm -rf "$book"' EXIT
cp -R docs "$book/src"
navigation >"$book/src/SUMMARY.md"
find docs -name '*.md' | while read -r source; do
  page=${source#docs/}
  rm "$book/src/$page"
  page=${page/README.md/index.md}
  grep -qF "]($page)" "$book/src/SUMMARY.md" || fail "$source is not in the navigation: link to it in docs/README.md"
  slashes=${source//[^\/]/}
  sed -E -e "s|\]\((\.\./){${#slashes}}|]($repository/blob/main/|g" \
    -e 's|(\]\([^):]*)README\.md|\1index.md|g' "$source" >"$book/src/$page"
done
cat >"$book/book.toml" <<TOML
[book]
title = "Drover"

[output.html]
git-repository-url = "$repository"
no-section-label = true
additional-js = ["site-search.js"]
smart-punctuation = false
playground.runnable = false
print.enable = false
search.use-boolean-and = true
TOML
cp scripts/site-search.js "$book"
mkdir "$book/theme"
cat >"$book/theme/head.hbs" <<'HTML'
{{! A heading's ID becomes a global. With one named exports, the search and copy scripts would assume CommonJS. }}
<script>window.exports = window.module = undefined;</script>
<style>
  html:root { --content-max-width: 900px; }
  main table { margin: 0; font-size: 0.9em; }
  main table td, main table thead th { padding: 4px 8px; text-align: start; vertical-align: top; }
  @media (max-width: 620px) {
    main table:has(td:nth-child(3)) { width: max-content; }
    main table:has(td:nth-child(3)) td { max-width: 60vw; overflow-wrap: anywhere; }
  }
</style>
HTML
mdbook build "$book" --dest-dir "$PWD/site"
check_links --root-dir "$PWD/site" 'site/**/*.html'
if command -v node >/dev/null; then
  node --test scripts/site-search.test.mjs
else
  echo "site: the search is not tested, because Node.js is not installed" >&2
fi
echo "Open site/index.html in a browser. It needs no server and no network."
