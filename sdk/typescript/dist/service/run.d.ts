import { type Service } from "./definition.ts";
import { type EffectInput, type EntityInput } from "./protocol.ts";
/** Gets each exception of a handler. `where` names the handler and the entity. */
export type ErrorHandler = (error: unknown, where: string) => void;
export declare function describe({ name, release, version, reads }: Service, checks?: boolean): string;
/** With `strict`, a turn fails if it changes a value of a collection and does not set it. */
export declare function runTurns(service: Service, type: string, entities: EntityInput[], onError: ErrorHandler, strict?: boolean): string;
/** Rejects if the effect has to be tried again. */
export declare function runEffect(service: Service, input: EffectInput, signal?: AbortSignal): Promise<string>;
export declare function errorText(error: unknown): string;
