// The order of keys in a collection, which is that of their UTF-8 bytes.
const MAX_CHUNK = 512;
export function compare(a, b) {
    const shared = Math.min(a.length, b.length);
    for (let i = 0; i < shared; i++) {
        if (a.charCodeAt(i) !== b.charCodeAt(i))
            return a.codePointAt(i) - b.codePointAt(i);
    }
    return a.length - b.length;
}
export function below(key, to) {
    return to === "" || compare(key, to) < 0;
}
export function contains({ from, to }, key) {
    return compare(from, key) <= 0 && below(key, to);
}
export function intersect(a, b) {
    return { from: compare(a.from, b.from) > 0 ? a.from : b.from, to: a.to !== "" && below(a.to, b.to) ? a.to : b.to };
}
/** Returns the smallest string above all that have the prefix, or "" if there is none. */
export function prefixEnd(prefix) {
    const characters = [...prefix];
    while (characters.at(-1) === "\u{10ffff}")
        characters.pop();
    const last = characters.pop()?.codePointAt(0);
    return last === undefined ? "" : characters.join("") + String.fromCodePoint(last === 0xd7ff ? 0xe000 : last + 1);
}
/** Returns the number of leading items that pass a test which all later ones fail. */
export function partition(items, test) {
    let [low, high] = [0, items.length];
    while (low < high) {
        const middle = (low + high) >> 1;
        if (test(items[middle]))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}
/** An ordered set. It is kept in chunks, none of them empty, so that a change moves few keys. */
export class SortedKeys {
    #chunks = [];
    /** Adds or removes a key. */
    update(key, present) {
        const [c, i] = this.#seek((other) => compare(other, key) < 0);
        const chunk = this.#chunks[c];
        if (present === (chunk?.[i] === key))
            return;
        if (!chunk) {
            this.#chunks.push([key]);
        }
        else if (present) {
            chunk.splice(i, 0, key);
            if (chunk.length > MAX_CHUNK)
                this.#chunks.splice(c + 1, 0, chunk.splice(MAX_CHUNK / 2));
        }
        else {
            chunk.splice(i, 1);
            if (chunk.length === 0)
                this.#chunks.splice(c, 1);
        }
    }
    take(span, reverse, limit) {
        const keys = [];
        let [c, i] = this.#seek((key) => (reverse ? below(key, span.to) : compare(key, span.from) < 0));
        while (keys.length < limit) {
            if (reverse && i === 0)
                [c, i] = [c - 1, this.#chunks[c - 1]?.length ?? 0];
            if (!reverse && i === this.#chunks[c]?.length)
                [c, i] = [c + 1, 0];
            const key = this.#chunks[c]?.[reverse ? --i : i++];
            if (key === undefined || !contains(span, key))
                break;
            keys.push(key);
        }
        return keys;
    }
    /** Returns the chunk and index of the first key that is not `before`, or the end of the last chunk. */
    #seek(before) {
        const passed = partition(this.#chunks, (chunk) => before(chunk.at(-1)));
        const c = Math.min(passed, this.#chunks.length - 1);
        return [c, partition(this.#chunks[c] ?? [], before)];
    }
}
