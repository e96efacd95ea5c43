export type Grant = readonly [shard: number, epoch: number];
/** The name is empty unless the type is named. The data is JSON. */
export type Description = Readonly<{
    name: string;
    data: string;
}>;
export interface Report {
    seen: number;
    names: true;
    prepares: boolean;
    state: "" | "leaving" | "gone";
    running: Grant[];
    busy: Grant[];
    preparing: Grant[];
    prepared: Grant[];
    failed: Grant[];
    error: string;
    unhealthy: string;
    /** It is sent in place of `running`. */
    digest?: string;
}
export interface Reply {
    digest?: string;
    state: string;
    detail: string;
    revision: number;
    shards: number;
    lease: number;
    run: Grant[];
    stop: Grant[];
    prepare: Grant[];
    named: boolean;
    /** By the grant as a string. */
    names: Map<string, Description>;
}
/**
 * A send abandons the call in flight, and the wait unless it keeps that. A wait abandons the wait in flight. No shard
 * is started again before it has ended. A preparation is not held, and has the present owner's grant until it is
 * promoted.
 */
export type Command = {
    kind: "send";
    seq: number;
    node: number;
    cluster: string;
    report: Report;
    keepsWait: boolean;
} | {
    kind: "wait";
    seq: number;
    node: number;
    cluster: string;
    after: number;
    timeout: number;
} | {
    kind: "start";
    grant: Grant;
    shards: number;
    description: Description;
    preparation: boolean;
} | {
    kind: "promote";
    grant: Grant;
} | {
    kind: "stop";
    grant: Grant;
    lost: boolean;
} | {
    kind: "exit";
    error: Error | undefined;
};
/** Once a shard has ended without a stop, it has failed, or is started again if `failure` is empty. */
export type Event = {
    kind: "tick" | "leave";
} | {
    kind: "replied";
    seq: number;
    cluster: string;
    reply: Reply;
} | {
    kind: "failed";
    seq: number;
    status: number;
    cluster: string;
    error: Error;
} | {
    kind: "waited";
    seq: number;
    failed: boolean;
} | {
    kind: "prepared" | "started";
    grant: Grant;
} | {
    kind: "ended";
    grant: Grant;
    failure: string;
} | {
    kind: "checked";
    unhealthy: string;
};
export interface HolderOptions {
    nodes: number;
    /** The index of the node to prefer. */
    home: number;
    keep: boolean;
    linger: number;
    leaveTimeout: number;
    prepare: boolean;
}
/**
 * Parses JSON, but leaves an array or object that is a name's data as text, in an array of one. So it can be compared
 * whatever its depth, and a handler cannot change it for the next.
 */
export declare function decodeReply(text: string): unknown;
/** Returns undefined for a reply that cannot be followed, because it would make every later call invalid. */
export declare function parseReply(body: unknown): Reply | undefined;
/**
 * Pass each event to `step`, and carry out the commands in order. Pass a tick first, and when the time of `next` has
 * come. A late tick delays calls and stops, but never extends a hold.
 */
export declare class Holder {
    #private;
    state: string;
    detail: string;
    /** Of the type's shards. */
    count: number;
    named: boolean;
    lease: number;
    exited: boolean;
    constructor(options: HolderOptions);
    step(now: number, event: Event): Command[];
    next(): number;
    held([id, epoch]: Grant, now: number): boolean;
    /** Reports whether a shard may take new work: it is held, has started, and need not stop. */
    serving(grant: Grant, now: number): boolean;
}
