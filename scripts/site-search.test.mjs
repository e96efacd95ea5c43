// Searches the website that site.sh has built, with the scripts that its pages load.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { runInThisContext } from "node:vm";

/** @type {(file: string) => string} */
const read = (file) => readFileSync(`site/${file}`, "utf8");

globalThis.window = { search: {} };
const scripts = read("index.html").match(/(?<=src=")(elasticlunr|site-search)[^"]+/g);
const indexFile = readdirSync("site").find((file) => file.startsWith("searchindex"));
for (const file of [...scripts, indexFile]) runInThisContext(read(file));
const { index, search_options: options, doc_urls: urls } = window.search;
const search = elasticlunr.Index.load(index);

test("each metric is found with and without its prefix", () => {
  const page = "reference/metrics.html";
  const names = read(page).match(/(?<=<code>)drover_\w+[a-z](?=<)/g);
  const queries = names.flatMap((name) => [name, name.replace("drover_", "")]);
  const missed = queries.filter((query) => !search.search(query, options).some(({ ref }) => urls[ref].includes(page)));
  assert.equal(missed.length, 0, `${missed.length} of ${queries.length} are not found: ${missed.slice(0, 5)}`);
});

test("each configuration key is found by its full name", () => {
  const page = "reference/config.html";
  const queries = read(page)
    .split("<h3")
    .flatMap((section) => {
      const table = section.match(/<code>\[+(\w+)\]+<\/code><\/a><\/h3>/)?.[1];
      const keys = table ? (section.match(/(?<=<tr><td><code>)[a-z_.]+(?=<)/g) ?? []) : [];
      return keys.map((key) => `${table}.${key}`);
    });
  assert.ok(queries.includes("raft.activate_after"));
  const missed = queries.filter((query) => !search.search(query, options).some(({ ref }) => urls[ref].includes(page)));
  assert.deepEqual(missed, []);
});

test("a newcomer's words find the guide among the first five results", () => {
  const wanted = {
    "schema migration": "#changing-the-state",
    "schema evolution": "#changing-the-state",
    "rename field": "#changing-the-state",
    "revoke token": "#rotate-or-revoke-a-token",
    "api key": "#http-tokens",
    "decommission node": "#replace-or-remove-a-node",
    "remove node": "#replace-or-remove-a-node",
    "python unit test": "python.html#testing",
    "secondary index": "services/indexes.html",
    "point in time recovery": "#revert-to-a-time-or-a-saved-state",
    "restore single entity": "#restore-a-single-entity-from-a-backup",
    "duplicate request retry": "#idempotency-keys",
    "warm up entities": "#live-entities",
    "move shard to another node": "#move-or-pin-a-shard-to-another-node",
    "move shard manually": "#move-or-pin-a-shard-to-another-node",
    "pin shard to node": "#move-or-pin-a-shard-to-another-node",
    "change placement policy": "#change-shadow-or-roll-back",
    "switch strategy": "#change-shadow-or-roll-back",
    "roll back strategy": "#change-shadow-or-roll-back",
    quickstart: "production.html",
  };
  const missed = Object.entries(wanted).filter(([query, url]) => {
    const first = search.search(query, options).slice(0, 5);
    return !first.some(({ ref }) => urls[ref].includes(url));
  });
  assert.deepEqual(missed, []);
});
