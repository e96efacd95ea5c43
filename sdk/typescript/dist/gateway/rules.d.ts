import type { FindOptions } from "../client/find.ts";
import type { IndexValue } from "../query.ts";
/** What one user may do. */
export interface Access {
    /** Names the tenant and the user. A page stays bound to it, and it separates idempotency keys and limits. */
    user: string;
    types: Record<string, TypeRule | false | undefined>;
}
export interface TypeRule {
    /** Returns the ID for the page's name of an entity, or nothing to refuse it. A name has no ":" and no "/". */
    id?: (name: string) => string | false | null | undefined;
    /** The commands that the page may send. */
    ask?: readonly string[];
    /** The reads that it may watch. */
    watch?: readonly string[];
    /** Whether it may read and follow the log. */
    log?: boolean;
    /** The indexes that it may query, each with the prefix of the IDs and the values of its first fields. */
    find?: Record<string, {
        prefix: string;
        equal?: readonly IndexValue[];
    }>;
    /** Becomes the member `caller` of each message, which must then be an object. */
    caller?: unknown;
}
/** An unchecked request or subscription. */
export type Input = Record<string, unknown>;
export declare const hash: (...parts: string[]) => string;
/** Checks an ask, a watch or a read of the log, and returns what to send. */
export declare function resolve(access: Access, { op, type, name, command, message }: Input): {
    type: string;
    id: string;
    command: string;
    message: unknown;
};
/** Returns the hash of the user. It rejects a page that began with another. */
export declare const checkLogin: ({ user }: Access, input: Input) => string;
/** Returns the hash of the user and an ID. It rejects a page whose name stood for another. */
export declare const checkBinding: ({ user }: Access, input: Input, id: string) => string;
/** Returns a key that no other user can produce. It has the automatic form, so a read stores no record. */
export declare function keyOf({ user }: Access, key: unknown): string;
export declare function positionOf(value: unknown): string | undefined;
export declare function limitOf(value?: unknown): number;
/** The page can only narrow the rule's range. A node rejects an `after` that lies outside of it. */
export declare function queryOf(access: Access, { type, index, equal, from, before, after, limit }: Input): FindOptions;
/** Returns the last part of an ID, if the page reaches the entity under that name. */
export declare function nameOf(access: Access, type: string, id: string): string | undefined;
