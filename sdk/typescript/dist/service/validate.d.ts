import { type Turn } from "./definition.ts";
interface Issue {
    readonly message: string;
    readonly path?: ReadonlyArray<PropertyKey | {
        readonly key: PropertyKey;
    }> | undefined;
}
type Validation<Output> = {
    readonly value: Output;
    readonly issues?: undefined;
} | {
    readonly issues: readonly Issue[];
};
/** The part of Standard Schema (Zod, Valibot, ArkType and others) that is used here. */
export interface Schema<Input, Output> {
    readonly "~standard": {
        readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
        readonly types?: {
            readonly input: Input;
            readonly output: Output;
        } | undefined;
    };
}
/**
 * Returns a handler that first checks its message, with a schema or with a function that returns the message or
 * throws. The caller of an invalid message gets status 400.
 */
export declare function validated<State, Output, Result, Input = Output, AlarmName extends string = never, AnswerName extends string = never, EffectName extends string = never, Collections = unknown>(validator: Schema<Input, Output> | ((message: unknown) => Output), handler: (turn: Turn<State, AlarmName, AnswerName, EffectName> & Collections, message: Output) => Result): (turn: Turn<State, AlarmName, AnswerName, EffectName> & Collections & {
    readonly "~collections"?: Collections;
}, message: Input) => Result;
/** Returns `value` unless it is a promise. */
export declare function synchronous<T>(value: T | Promise<T>, problem: string): T;
export {};
