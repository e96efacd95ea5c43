// The types of indexes and feeds.
export const plain = (value) => (value instanceof Date ? value.toISOString() : value);
/** Rejects unknown options, because a query that ignored a misspelt condition would match too much. */
export function checkQuery(query) {
    const known = [
        "equal",
        "from",
        "before",
        "prefix",
        "after",
        "limit",
        "onSkipped",
        "onOutdated",
        "timeout",
        "signal",
    ];
    if (typeof query !== "object" || query === null || Array.isArray(query)) {
        throw new TypeError('a query must be an object, such as { equal: ["open"] }');
    }
    const unknown = Object.keys(query).find((name) => !known.includes(name));
    if (unknown !== undefined) {
        throw new TypeError(`a query has no option ${JSON.stringify(unknown)}: use equal, from, before and prefix`);
    }
    const { equal = [] } = query;
    if (!Array.isArray(equal))
        throw new TypeError("equal must be an array of values");
    if (equal.includes(undefined))
        throw new TypeError(`equal[${equal.indexOf(undefined)}] is undefined: give a value`);
}
