import type { Service } from "./service/definition.ts";
type Untyped = Record<string, (turn: never, message: unknown) => unknown>;
type ReadsOf<S> = S extends Service<unknown, {
    reads: infer Reads;
}> ? Reads : Untyped;
type HandlersOf<S> = S extends Service<unknown, {
    commands: infer C;
    reads: infer R;
}> ? C & R : Untyped;
type HandlerOf<S, Name> = HandlersOf<S>[Name & keyof HandlersOf<S>];
/** The names of a service's commands, including its reads. */
export type CommandName<S> = keyof HandlersOf<S> & string;
export type ReadName<S> = keyof ReadsOf<S> & string;
export type MessageOf<S, Name> = HandlerOf<S, Name> extends (turn: never, message: infer M) => unknown ? M : never;
export type ReplyOf<S, Name> = HandlerOf<S, Name> extends (...args: never) => infer R ? VoidAsNull<R> : never;
type VoidAsNull<R> = R extends void ? null : R;
/** The arguments after a command's name. The message may be left out if the handler does not need one. */
export type Arguments<S, Name, Options> = undefined extends MessageOf<S, Name> ? [message?: MessageOf<S, Name>, options?: Options] : [message: MessageOf<S, Name>, options?: Options];
/** The types of the values of a service's collections, by name. */
export type ValuesOf<S> = S extends Service<unknown, {
    values: infer Values;
}> ? Values : Record<string, unknown>;
export {};
