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
/** Declares a collection: an ordered map in an entity, of which a turn loads only the entries that it reads. */
export function collection({ upgrade } = {}) {
    return { upgrade };
}
/** Checks a definition and infers its types. */
export function defineService(definition) {
    const { name, release = "", version = 1, state, upgrade, migrate } = definition;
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
