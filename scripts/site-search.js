// mdBook splits words only at spaces and hyphens, and matches their beginnings. So "clock_skew" would not find
// "drover_clock_skew". When the index is loaded, this adds the rest of each word after every punctuation mark. Under
// a heading such as "[raft]", it also adds each word with that prefix, so that the full name of a key is found.
//
// If no section has all words of a query, those with some of them are shown. Guides rank above the internals and the
// notes on releases.
{
  const load = elasticlunr.Index.load;

  /** @type {(word: string) => string[]} */
  const suffixes = (word) => [...word.matchAll(/(?<=[a-z\d][^a-z\d]+)[a-z]/g)].map(({ index }) => word.slice(index));

  elasticlunr.Index.load = (/** @type {object} */ saved) => {
    const search = load.call(elasticlunr.Index, saved);
    const { body } = search.index;
    for (const [ref, section] of Object.entries(search.documentStore.docs)) {
      const words = elasticlunr.tokenizer(`${section.title} ${section.body}`);
      const table = section.title.match(/^\[+(\w+)\]+$/)?.[1];
      const keys = table ? words.map((word) => `${table}.${word}`) : [];
      for (const token of search.pipeline.run([...words.flatMap(suffixes), ...keys])) {
        if (!body.getTermFrequency(token, ref)) body.addToken(token, { ref, tf: 1 });
      }
    }
    const find = search.search.bind(search);
    search.search = (/** @type {string} */ query, /** @type {object} */ options) => {
      const exact = find(query, options);
      const found = exact.length > 0 ? exact : find(query, { ...options, bool: "OR" });
      for (const result of found) {
        if (/^internals\/|upgrade\.html#v\d/.test(window.search.doc_urls[result.ref])) result.score /= 2;
      }
      return found.sort((a, b) => b.score - a.score);
    };
    return search;
  };
}
