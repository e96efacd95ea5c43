// The shards of named types, as a client puts and lists them.
import { BadRequestError } from "../errors.js";
import { copy, isObject, parse, STRING_OR_NUMBER, stringify } from "../json.js";
/** A node hangs up on a larger body, which may hide its refusal. */
const MAX_BODY = 8 << 20;
/**
 * JavaScript writes some numbers with other digits than it has read, such as 1.0, and new data restarts a shard. So
 * the digits are remembered with the listed object or array that holds the number, by its key.
 */
const listedDigits = new WeakMap();
/** Parses a page of the list. */
export function parsePage(text) {
    const page = parse(text);
    const quoted = text.replace(STRING_OR_NUMBER, (token) => (token.startsWith('"') ? token : `"${token}"`));
    rememberDigits(page, JSON.parse(quoted));
    return page;
}
/** `quoted` is `value` with the text of each number in its place. */
function rememberDigits(value, quoted) {
    if (typeof value !== "object" || value === null)
        return;
    const digits = new Map();
    for (const [key, member] of Object.entries(value)) {
        const text = quoted[key];
        if (typeof member === "number")
            digits.set(key, text);
        else
            rememberDigits(member, text);
    }
    if (digits.size > 0)
        listedDigits.set(value, digits);
}
/** Returns the fields to send. A listed shard passes on its pause, but ends none. */
export function putOf(shard) {
    if (!isObject(shard) || !("state" in shard))
        return shard;
    const { name, data, require, load, paused } = shard;
    const put = { name, data, require, load, paused: paused || undefined };
    const digits = listedDigits.get(shard);
    if (digits)
        listedDigits.set(put, digits);
    return put;
}
/** Returns the body of an edit, or throws a TypeError or a BadRequestError. */
export function stringifyEdit(edit) {
    copy(edit, "value"); // refuses what JSON cannot hold, such as a cycle
    const body = stringifyListed(edit);
    const size = Buffer.byteLength(body);
    if (size <= MAX_BODY)
        return body;
    throw new BadRequestError(`the edit has ${size} bytes, and a node takes 1 MiB of names, data and rules: divide it`);
}
function stringifyListed(value) {
    if (typeof value !== "object" || value === null)
        return stringify(value);
    const digits = listedDigits.get(value);
    const textOf = (key, member) => {
        const listed = digits?.get(key);
        return listed !== undefined && Number(listed) === member ? listed : stringifyListed(member);
    };
    if (Array.isArray(value))
        return `[${value.map((member, i) => textOf(String(i), member)).join(",")}]`;
    const members = Object.entries(value).filter(([, member]) => member !== undefined);
    return `{${members.map(([key, member]) => `${JSON.stringify(key)}:${textOf(key, member)}`).join(",")}}`;
}
