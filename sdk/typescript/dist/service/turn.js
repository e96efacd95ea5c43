// One turn, which records the work that its handler asks for as JSON text.
import { stringify } from "../json.js";
import { alarmHandler, checkId, checkName } from "./protocol.js";
const quote = JSON.stringify;
const NO_LOGS = "logs need a newer node, and cluster version 8: upgrade the nodes, then run drover cluster upgrade";
const NO_ID = "the node has sent no ID for this turn: upgrade the nodes, or send the command with an idempotency key";
/** Allocated only for the turns that have any. */
class Work {
    alarms = new Map();
    sends = [];
    tells = [];
    effects = [];
    cancel = [];
    append = [];
    trim = 0;
}
export class RecordingTurn {
    type;
    id;
    now;
    key;
    traceparent;
    tracestate;
    context;
    epoch;
    isNew;
    state;
    deleted = false;
    #service;
    #entity;
    #nonce;
    #work;
    constructor(service, type, entity, input, state, isNew) {
        this.#service = service;
        this.#entity = entity;
        this.type = type;
        this.id = entity.id;
        this.now = input.now;
        this.key = input.key;
        this.#nonce = input.nonce;
        this.traceparent = input.traceparent;
        this.tracestate = input.tracestate;
        this.context = input.context;
        this.epoch = entity.epoch;
        this.isNew = isNew;
        this.state = state;
    }
    get turnId() {
        const unique = this.key || this.#nonce;
        if (!unique)
            throw new Error(NO_ID);
        return `${this.now}-${unique}`;
    }
    setAlarm(name, at, message) {
        this.#requireHandler("alarms", alarmHandler(this.#service.alarms, checkName(name, "the name of an alarm")));
        if (typeof at !== "number" || !Number.isSafeInteger(Math.ceil(at))) {
            throw new TypeError("the time of an alarm must be a number of milliseconds since 1970, such as turn.now + 1000");
        }
        this.#record().alarms.set(name, `{"at":${Math.ceil(at)},"message":${stringify(message, "message")}}`);
    }
    cancelAlarm(name) {
        this.#record().alarms.set(checkName(name, "the name of an alarm"), "null");
    }
    send(type, id, command, message, options) {
        const send = `{${commandMembers(type, id, command, message)}${this.#answerMembers(options)}}`;
        this.#record().sends.push(send);
    }
    tell(type, id, command, message) {
        const tell = `{${commandMembers(type, id, command, message)}}`;
        this.#record().tells.push(tell);
    }
    effect(name, message, options) {
        this.#requireHandler("effects", name);
        const { id, timeout, attempts, retryDelay, logAfter } = options ?? {};
        let rest = this.#answerMembers(options);
        if (id !== undefined)
            rest += `,"id":${quote(checkName(id, "the ID of an effect"))}`;
        rest += limitMember("timeout", timeout, 3_600_000) + limitMember("attempts", attempts, 1_000_000);
        rest += limitMember("retryDelay", retryDelay, 3_600_000);
        if (logAfter !== undefined)
            rest += `,"log":{"after":${this.#checkPosition(logAfter)}}`;
        this.#record().effects.push(`{"name":${quote(name)},"message":${stringify(message, "message")}${rest}}`);
    }
    cancelEffect(id) {
        this.#record().cancel.push(checkName(id, "the ID of an effect"));
    }
    get nextPosition() {
        if (this.#entity.next === undefined)
            throw new Error(NO_LOGS);
        return this.#entity.next + (this.#work?.append.length ?? 0);
    }
    append(value) {
        const position = this.nextPosition;
        const entry = stringify(value, "entry");
        this.#record().append.push(entry);
        return position;
    }
    trim(position) {
        if (this.#checkPosition(position) > 0)
            this.#record().trim = Math.max(this.#record().trim, position);
    }
    /** Lets the next turn continue the log. */
    commitLog() {
        if (this.#work?.append.length)
            this.#entity.next = this.nextPosition;
    }
    delete() {
        this.deleted = true;
        this.#work?.alarms.clear(); // the node sets an outcome's alarms after the delete
    }
    /** Returns the members that the work adds to the outcome, each after a comma. */
    workMembers() {
        let text = this.deleted ? ',"delete":true' : "";
        if (!this.#work)
            return text;
        const { alarms, sends, tells, effects, cancel, append, trim } = this.#work;
        if (alarms.size > 0)
            text += `,"alarms":{${Array.from(alarms, ([name, alarm]) => `${quote(name)}:${alarm}`)}}`;
        if (sends.length > 0)
            text += `,"sends":[${sends}]`;
        if (tells.length > 0)
            text += `,"tells":[${tells}]`;
        if (effects.length > 0)
            text += `,"effects":[${effects}]`;
        if (cancel.length > 0)
            text += `,"cancel":${quote(cancel)}`;
        if (append.length > 0)
            text += `,"append":[${append}]`;
        if (trim > 0)
            text += `,"trim":${trim}`;
        return text;
    }
    #checkPosition(position) {
        if (this.#entity.next === undefined)
            throw new Error(NO_LOGS);
        if (Number.isSafeInteger(position) && position >= 0)
            return position;
        throw new TypeError("a position must be a whole number from 0");
    }
    #record() {
        this.#work ??= new Work();
        return this.#work;
    }
    #answerMembers(options) {
        const { answer: name, context } = options ?? {};
        if (name === undefined)
            return "";
        this.#requireHandler("answers", name);
        return `,"then":${quote(name)}${context === undefined ? "" : `,"context":${stringify(context, "context")}`}`;
    }
    /** Work without a handler would be committed, and then be parked. */
    #requireHandler(section, name) {
        if (!this.#service[section].has(name))
            throw new TypeError(`${quote(name)} has no handler: add it to ${section}`);
    }
}
/** Reports whether a turn has a member of this name. */
export function isTurnMember(name) {
    return name in new RecordingTurn({}, "", { id: "", epoch: 0, turns: [] }, { now: 0 }, null, true);
}
function limitMember(name, value, most) {
    if (value === undefined)
        return "";
    if (Number.isInteger(value) && value >= 1 && value <= most)
        return `,"${name}":${value}`;
    throw new TypeError(`${name} must be an integer from 1 to ${most}`);
}
function commandMembers(type, id, command, message) {
    const receiver = `"type":${quote(checkName(type, "an entity type"))},"id":${quote(checkId(id))}`;
    return `${receiver},"command":${quote(checkName(command, "a command"))},"message":${stringify(message, "message")}`;
}
