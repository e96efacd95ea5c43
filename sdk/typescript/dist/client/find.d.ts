import { type Match, type Query } from "../query.ts";
import type { CallOptions } from "./call.ts";
export interface CountOptions extends Query, CallOptions {
    /** Makes the query partial. It gets the shards that are unavailable or outdated, whose matches may be missing. */
    onSkipped?: (shards: number[]) => void;
    /** Is called if a partial result may differ from reads, because upgrades are not stored. */
    onOutdated?: () => void;
}
export interface FindOptions extends CountOptions {
    /** The `next` of an earlier page. */
    after?: string | undefined;
    /** The size of a page: at most 1000, by default 100. */
    limit?: number | undefined;
}
export interface FindPage<Fields = Record<string, unknown>> {
    results: Match<Fields>[];
    /** Absent on the last page. */
    next?: string;
}
export declare function indexPath(type: string, index: string, count: boolean, options: FindOptions): string;
