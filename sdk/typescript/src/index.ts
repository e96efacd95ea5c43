export type { CommandName, MessageOf, ReadName, ReplyOf } from "./api.ts";
export type { CallOptions } from "./client/call.ts";
export {
  type AskOptions,
  Client,
  type ClientOptions,
  type Entity,
  type ListOptions,
  type Page,
  type WaitOptions,
} from "./client/client.ts";
export type { CountOptions, FindOptions, FindPage } from "./client/find.ts";
export type { CursorEntry, FollowOptions, LogPage, ReadLogOptions } from "./client/log.ts";
export type { NamedShard, ShardStatus } from "./client/names.ts";
export type { Owner, OwnerOptions } from "./client/owners.ts";
export type { WatchOptions } from "./client/watch.ts";
export * from "./errors.ts";
export { createGateway, type Gateway, type GatewayOptions } from "./gateway/gateway.ts";
export type { Access, TypeRule } from "./gateway/rules.ts";
export { parse as parseJSON, stringify as stringifyJSON } from "./json.ts";
export type { Change, IndexValue, Match, Query } from "./query.ts";
export type {
  Answer,
  Collection,
  CollectionOptions,
  CollectionType,
  Definition,
  EffectContext,
  EffectOptions,
  Item,
  LogEntry,
  Range,
  ReadCollection,
  ReadTurn,
  SendOptions,
  Service,
  Turn,
} from "./service/definition.ts";
export { BadMessage, collection, defineService, Refusal, RetryAfter } from "./service/definition.ts";
export type { HandlerOptions, Services } from "./service/endpoint.ts";
export type { ServeOptions, ServiceServer } from "./service/server.ts";
export { createHandler, createListener, serve } from "./service/server.ts";
export { type Schema, validated } from "./service/validate.ts";
export { NotHeldError, ReplacedError } from "./worker/errors.ts";
export { type Shard, Worker, type WorkerOptions } from "./worker/worker.ts";
