import { type Trace } from "./trace.ts";
import { type Exchange, type Peer, type Transport } from "./transport.ts";
export interface Command {
    id: string;
    /** {"COMMAND":MESSAGE} */
    body: string;
    key: string | undefined;
    tell: boolean;
    trace?: Trace | undefined;
}
export declare class Batcher {
    #private;
    constructor(transport: Transport, peer: Peer, type: string, direct: boolean);
    send(command: Command, timeoutMs: number, mayBatch: boolean): Exchange;
}
