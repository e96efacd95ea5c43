import type { EffectOptions, SendOptions, Service, Turn } from "./definition.ts";
import { type EntityInput, type TurnInput } from "./protocol.ts";
export declare class RecordingTurn implements Turn<unknown> {
    #private;
    readonly type: string;
    readonly id: string;
    readonly now: number;
    readonly key: string | undefined;
    readonly traceparent: string | undefined;
    readonly tracestate: string | undefined;
    readonly context: unknown;
    readonly epoch: number;
    readonly isNew: boolean;
    state: unknown;
    deleted: boolean;
    constructor(service: Service, type: string, entity: EntityInput, input: TurnInput, state: unknown, isNew: boolean);
    get turnId(): string;
    setAlarm(name: string, at: number, message?: unknown): void;
    cancelAlarm(name: string): void;
    send(type: string, id: string, command: string, message?: unknown, options?: SendOptions): void;
    tell(type: string, id: string, command: string, message?: unknown): void;
    effect(name: string, message?: unknown, options?: EffectOptions): void;
    cancelEffect(id: string): void;
    get nextPosition(): number;
    append(value: unknown): number;
    trim(position: number): void;
    /** Lets the next turn continue the log. */
    commitLog(): void;
    delete(): void;
    /** Returns the members that the work adds to the outcome, each after a comma. */
    workMembers(): string;
}
/** Reports whether a turn has a member of this name. */
export declare function isTurnMember(name: string): boolean;
