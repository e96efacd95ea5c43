import type { OutgoingHttpHeaders } from "node:http";
import { type Failure } from "./call.ts";
import { type Peer, type Transport } from "./transport.ts";
export interface ServerEvent {
    /** Empty if the event has only an ID. */
    name: string;
    id: string | undefined;
    /** Only the events of a log have one. */
    cursor: string | undefined;
    data: string;
}
/** Throws if another connection would end in the same way. Once a stream has `worked`, only a node can say so. */
export declare function throwIfFinal(failure: Failure, worked: boolean): void;
export declare class EventStream {
    #private;
    /** Why the events have ended. */
    failure: Failure;
    constructor(transport: Transport, peer: Peer, path: string, openWithinMs: number, headers?: OutgoingHttpHeaders);
    events(): AsyncGenerator<ServerEvent>;
    close(): void;
}
