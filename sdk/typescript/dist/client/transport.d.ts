import http, { type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import type { Problem } from "../errors.ts";
import { parse } from "../json.ts";
export interface Peer {
    /** host:port */
    readonly address: string;
    readonly hostname: string;
    readonly port: string;
    /** Has its connections. */
    agent: http.Agent;
    /** Lets later requests reach another node, if the address stands for several. It acts once in an interval. */
    readonly leave: (intervalMs?: number) => void;
    avoidUntil: number;
    /** Whether it has let a probe or a connection time out. It is then avoided until it answers a probe. */
    silent: boolean;
    /** Checks in the background whether it answers, so that no call has to find out. */
    readonly probe: () => void;
    /** The time of its latest response, or refused probe. */
    heardAt: number;
    /** These are called whenever it is found silent while another node is reachable. */
    readonly onSilence: Set<(cause: Error) => void>;
}
export interface Request {
    method: "GET" | "POST" | "PATCH";
    path: string;
    headers?: OutgoingHttpHeaders;
    body?: string;
    /** The caller notices a silent node itself, so no probe checks it. */
    unchecked?: boolean;
    /** Gets the status and the headers of any response. */
    onResponse?: (response: IncomingMessage) => void;
}
export type Result = {
    kind: "reply";
    value: unknown;
} | {
    kind: "problem";
    problem: Problem;
    retryAfterMs?: number;
}
/** There is no response. If `sent` is false, the node has not seen the request. */
 | {
    kind: "lost";
    sent: boolean;
    cause: unknown;
};
/** A request under way. */
export interface Exchange {
    readonly result: Promise<Result>;
    /** Ends it with the result "lost". */
    cancel(cause: unknown): void;
}
/** Reads a successful response. Its value becomes the reply. */
export type BodyReader = (response: IncomingMessage) => Promise<unknown>;
export interface TransportOptions {
    addresses: string | readonly string[];
    token?: string | (() => string) | undefined;
    ca?: string | Buffer | undefined;
    caFile?: string | undefined;
}
export declare class Transport {
    #private;
    /** The configured addresses. */
    readonly seeds: readonly Peer[];
    /** The cluster's ID. Requests to advertised addresses carry it, so that a node of another cluster rejects them. */
    cluster: string | undefined;
    /** The owners in the latest map of each type. They stand in while no configured address is reachable. */
    readonly owners: Map<string, readonly Peer[]>;
    constructor({ addresses, token, ca, caFile }: TransportOptions);
    /** Returns the node at a host:port that the cluster has named, or undefined if that is not usable from here. */
    peer(address: unknown): Peer | undefined;
    /** Returns the configured addresses in turn, preferring reachable ones and those other than `previous`. */
    anyPeer(previous?: Peer): Peer;
    /** Sends a request. If the node goes silent, it gives up a GET, and any request that is not sent yet. */
    exchange(peer: Peer, options: Request, read?: BodyReader): Exchange;
    close(): void;
}
/** Leaves a configured address that is silent or unavailable, or at which only a proxy answers. */
export declare function leaveAfter(peer: Peer, result: Result): void;
export declare function avoid(peer: Peer): void;
export declare function isReachable(peer: Peer): boolean;
/** Escapes one segment of a path. Dots are escaped too, for proxies that would resolve them. */
export declare function segment(text: string): string;
/** Reports whether the response may come from another program, or from a node of another cluster. */
export declare function isForeign({ type }: Problem): boolean;
export declare function asProblem(body: unknown, status: number): Problem;
export declare function readJSON(response: IncomingMessage, parseText?: typeof parse): Promise<unknown>;
/** Reads the response to a tell. */
export declare function readAccepted(response: IncomingMessage): Promise<unknown>;
export declare function readText(response: IncomingMessage): Promise<string>;
/** Yields the complete lines of a response, as many at a time as have arrived. */
export declare function readLines(response: IncomingMessage): AsyncGenerator<string[]>;
