import { type Command } from "./batcher.ts";
import { type Call } from "./call.ts";
import { type Transport } from "./transport.ts";
export declare class Router {
    #private;
    constructor(transport: Transport, type: string, { direct, batch }: {
        direct: boolean;
        batch: boolean;
    });
    /** Reports whether the type keeps its keys. It is undefined if no node says. */
    isDurable(): Promise<boolean | undefined>;
    /** Tries the owner and follows its redirects. After any other failure but overload, the nodes forward the command. */
    send(command: Command, call: Call): Promise<unknown>;
}
