// Validation of messages, by a function or by any library that implements Standard Schema.

import { BadMessage, Refusal, type Turn } from "./definition.ts";

interface Issue {
  readonly message: string;
  readonly path?: ReadonlyArray<PropertyKey | { readonly key: PropertyKey }> | undefined;
}

type Validation<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** The part of Standard Schema (Zod, Valibot, ArkType and others) that is used here. */
export interface Schema<Input, Output> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/**
 * Returns a handler that first checks its message, with a schema or with a function that returns the message or
 * throws. The caller of an invalid message gets status 400.
 */
export function validated<
  State,
  Output,
  Result,
  Input = Output,
  AlarmName extends string = never,
  AnswerName extends string = never,
  EffectName extends string = never,
  Collections = unknown,
>(
  validator: Schema<Input, Output> | ((message: unknown) => Output),
  handler: (turn: Turn<State, AlarmName, AnswerName, EffectName> & Collections, message: Output) => Result,
): (
  turn: Turn<State, AlarmName, AnswerName, EffectName> & Collections & { readonly "~collections"?: Collections },
  message: Input,
) => Result {
  // Some schemas are functions too, so this is the test that tells them apart.
  if ("~standard" in validator) return (turn, message) => handler(turn, applySchema(validator, message));
  return (turn, message) => handler(turn, applyFunction(validator, message));
}

function applyFunction<Output>(parse: (message: unknown) => Output, message: unknown): Output {
  let value: Output;
  try {
    value = parse(message);
  } catch (error) {
    if (error instanceof Refusal) throw error;
    throw new BadMessage(error instanceof Error ? error.message : String(error));
  }
  return synchronous(value, "a validator must be synchronous");
}

function applySchema<Output>(schema: Schema<unknown, Output>, message: unknown): Output {
  const result = synchronous(schema["~standard"].validate(message), "a schema must be synchronous");
  if (!result.issues) return result.value;
  throw new BadMessage(result.issues.slice(0, 5).map(describeIssue).join("; "));
}

function describeIssue({ message, path = [] }: Issue): string {
  const steps = path.map((step) => String(typeof step === "object" ? step.key : step));
  return steps.length > 0 ? `${steps.join(".")}: ${message}` : message;
}

/** Returns `value` unless it is a promise. */
export function synchronous<T>(value: T | Promise<T>, problem: string): T {
  if (!(value instanceof Promise)) return value;
  value.catch(() => {}); // an unhandled rejection would end the process
  throw new TypeError(problem);
}
