/** The keys from `from` and below `to`. An empty bound is no bound. */
export interface Span {
    from: string;
    to: string;
}
export declare function compare(a: string, b: string): number;
export declare function below(key: string, to: string): boolean;
export declare function contains({ from, to }: Span, key: string): boolean;
export declare function intersect(a: Span, b: Span): Span;
/** Returns the smallest string above all that have the prefix, or "" if there is none. */
export declare function prefixEnd(prefix: string): string;
/** Returns the number of leading items that pass a test which all later ones fail. */
export declare function partition<T>(items: readonly T[], test: (item: T) => boolean): number;
/** An ordered set. It is kept in chunks, none of them empty, so that a change moves few keys. */
export declare class SortedKeys {
    #private;
    /** Adds or removes a key. */
    update(key: string, present: boolean): void;
    take(span: Span, reverse: boolean, limit: number): string[];
}
