// Answers queries in the test kit as a node does; see sdk/conformance/queries.json.
import { BadRequestError, RefusedError } from "./errors.js";
import { isObject, stringify } from "./json.js";
import { checkQuery, plain } from "./query.js";
import { compare } from "./service/order.js";
const RANKS = { boolean: 2, number: 3, bigint: 3, string: 4 };
/** Orders the types. It is 0 for a value that an index leaves out. */
const rank = (value) => (value === null ? 1 : (RANKS[typeof value] ?? 0));
function order(a, b) {
    if (typeof a === "string" && typeof b === "string")
        return compare(a, b);
    return rank(a) - rank(b) || Number(a > b) - Number(a < b);
}
function lookUp(value, path) {
    return path.split(".").reduce((at, name) => (isObject(at) && Object.hasOwn(at, name) ? at[name] : undefined), value);
}
function shownOf(show, value) {
    let fields = {};
    let truncated = false;
    for (const path of show) {
        const field = lookUp(value, path);
        if (field === undefined)
            continue;
        const more = { ...fields, [path]: field };
        if (Buffer.byteLength(stringify(more)) <= 1024)
            fields = more;
        else
            truncated = true;
    }
    return truncated ? { ...fields, "*truncated": true } : fields;
}
function rowsOf({ by, show = [] }, { value, ...name }) {
    const found = by.map((path) => lookUp(value, path.replace(/^-/, "")));
    let rows = [[]];
    for (const field of found) {
        const scalars = [...new Set([field].flat())].filter(rank);
        rows = rows.flatMap((row) => scalars.map((scalar) => [...row, scalar]));
    }
    if (rows.length > 100 || (rows.length > 0 && found.filter(Array.isArray).length > 1)) {
        throw new RefusedError("too-large", `${name.id}: an index takes one array of 100 elements`);
    }
    const fields = shownOf(show, value);
    return rows.map((values) => ({ values, match: { ...name, fields } }));
}
/** Throws if a new value exceeds a limit of the index that the old one does not. */
export function checkChange(index, id, old, value) {
    try {
        rowsOf(index, { id, value: old });
    }
    catch {
        return;
    }
    rowsOf(index, { id, value });
}
export function find(index, items, query) {
    if (!Array.isArray(index.by))
        throw new TypeError('the kit needs the definition of the index: { by: ["status"] }');
    checkQuery(query);
    const { equal = [], from, before, prefix = "" } = query;
    const bounds = [from, before].filter((bound) => bound !== undefined).map(plain);
    if (equal.length + Math.sign(bounds.length) > index.by.length) {
        throw new BadRequestError(`the query has more values than the index has fields: ${index.by.join(", ")}`);
    }
    const selects = (values, next = values[equal.length]) => equal.every((value, i) => order(plain(value), values[i]) === 0) &&
        bounds.every((bound) => rank(bound) === rank(next)) &&
        (from === undefined || order(next, plain(from)) >= 0) &&
        (before === undefined || order(next, plain(before)) < 0);
    const byValues = (a, b) => index.by.map((path, i) => (path.startsWith("-") ? order(b[i], a[i]) : order(a[i], b[i]))).find(Boolean);
    return items
        .flatMap((item) => rowsOf(index, item))
        .filter(({ values, match }) => match.id.startsWith(prefix) && selects(values))
        .sort((a, b) => byValues(a.values, b.values) ?? compare(a.match.id, b.match.id)) // entries are in key order
        .map(({ match }) => match);
}
