// Durable services for Drover, as WebAssembly modules. docs/services/assemblyscript.md is the manual.

export { Collection, Item, Range } from "./collection";
export { Fields, fromJson, toJson } from "./convert";
export { Level, log } from "./host";
export { Json, Kind } from "./json";
export { parse } from "./reader";
export { Answer, Refusal, Service, serve } from "./service";
export { EffectOptions, Outcome, Turn } from "./turn";
