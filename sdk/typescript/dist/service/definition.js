// What the author of a service writes, and the types that follow from it.
import { sampleInitial } from "./defaults.js";
import { checkName, MAX_NAME } from "./protocol.js";
import { isTurnMember } from "./turn.js";
/** Throw it to give a final, negative reply. The turn's changes are undone unless `keep` is set. */
export class Refusal extends Error {
    name = "Refusal";
    code;
    keep;
    constructor(code, text = code, options = {}) {
        super(text);
        this.code = checkName(code, "the code of a refusal");
        this.keep = options.keep ?? false;
    }
}
/** Throw it if a message is not understood. Nothing is kept, and the caller gets status 400. */
export class BadMessage extends Error {
    name = "BadMessage";
}
/** Throw it in an effect to fail the attempt, and to delay the next one by at least `wait`, up to an hour. */
export class RetryAfter extends Error {
    name = "RetryAfter";
    /** In milliseconds. */
    wait;
    /** `wait` is in milliseconds, or is the value of a Retry-After header. One that is missing or invalid counts as 0. */
    constructor(wait, text = "the effect asks for a later attempt") {
        super(text);
        if (typeof wait === "string")
            wait = longestWait(wait);
        this.wait = Math.min(Math.max(Math.ceil(wait || 0), 0), 3_600_000);
    }
}
/** Converts a Retry-After header to milliseconds. Commas join repeated headers, and also follow a date's weekday. */
function longestWait(header) {
    const waits = header.split(",").map((value) => {
        if (!value.includes(":"))
            return +value * 1000 || 0;
        const isAsctime = /:\d\d \d{4}\s*$/.test(value); // it names no zone, and is in UTC
        return Date.parse(isAsctime ? `${value} GMT` : value.trim()) - Date.now() || 0;
    });
    return Math.max(...waits);
}
/** Declares a collection: an ordered map in an entity, of which a turn loads only the entries that it reads. */
export function collection({ upgrade } = {}) {
    return { upgrade };
}
/** Checks a definition and infers its types. */
export function defineService(definition) {
    const { name, release = "", version = 1, state, upgrades, migrate } = definition;
    if (upgrades && definition.upgrade)
        throw new TypeError("a service has upgrade and upgrades: remove one");
    const upgrade = upgrades ? upgradeByVersion(upgrades, version) : definition.upgrade;
    checkName(name, "the name of a service");
    if (Buffer.byteLength(release) > MAX_NAME)
        throw new TypeError(`release must have at most ${MAX_NAME} bytes`);
    if (!Number.isInteger(version) || version < 1 || version > 2 ** 30) {
        throw new TypeError("version must be an integer from 1 to 2^30");
    }
    if (version > 1 && !upgrade)
        throw new TypeError(`version ${version} needs an upgrade function for older states`);
    if (typeof state !== "function")
        throw new TypeError("state must be a function that returns a new entity's state");
    if (migrate !== undefined && typeof migrate !== "function")
        throw new TypeError("migrate must be a function");
    sampleInitial(state);
    const commands = table("commands", definition.commands);
    const reads = table("reads", definition.reads);
    for (const read of reads.keys()) {
        if (commands.has(read))
            throw new TypeError(`${read} is in both commands and reads: remove one`);
    }
    return {
        name,
        release,
        version,
        state,
        upgrade,
        collections: Object.keys(definition.collections ?? {}).map(checkCollectionName),
        entryUpgrades: entryUpgrades(definition.collections ?? {}, version),
        migrate,
        commands,
        reads,
        alarms: table("alarms", definition.alarms),
        answers: table("answers", definition.answers),
        effects: table("effects", definition.effects),
    };
}
function checkCollectionName(name) {
    const what = `the collection ${JSON.stringify(name)}`;
    if (!/^[A-Za-z][\w-]{0,63}$/.test(name)) {
        throw new TypeError(`${what} needs a name of up to 64 letters, digits, _ and -, which begins with a letter`);
    }
    if (isTurnMember(name))
        throw new TypeError(`${what} would hide turn.${name}: rename it`);
    return name;
}
function upgradeByVersion(upgrades, current) {
    for (const [key, convert] of Object.entries(upgrades)) {
        if (!/^[1-9]\d*$/.test(key) || Number(key) >= current || typeof convert !== "function") {
            throw new TypeError(`upgrades[${key}] must be a function for a version below ${current}`);
        }
    }
    return (old, version) => {
        const convert = upgrades[version];
        if (!convert)
            throw new Error(`this code cannot read a state of version ${version}: add it to upgrades`);
        return convert(old);
    };
}
function entryUpgrades(collections, version) {
    const upgrades = Object.entries(collections).flatMap(([name, type]) => type?.upgrade ? [[name, type.upgrade]] : []);
    if (upgrades.length > 0 && version === 1) {
        throw new TypeError("a collection has an upgrade: raise version, so that older code refuses upgraded entries");
    }
    return table("the upgrades of collections", Object.fromEntries(upgrades));
}
function table(section, handlers = {}) {
    const entries = Object.entries(handlers);
    for (const [name, handler] of entries) {
        checkName(name, `a name in ${section}`);
        if (typeof handler !== "function")
            throw new TypeError(`${section}.${name} must be a function`);
    }
    return new Map(entries);
}
