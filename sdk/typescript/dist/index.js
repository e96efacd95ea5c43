export { Client, } from "./client/client.js";
export * from "./errors.js";
export { createGateway } from "./gateway/gateway.js";
export { parse as parseJSON, stringify as stringifyJSON } from "./json.js";
export { BadMessage, collection, defineService, Refusal, RetryAfter } from "./service/definition.js";
export { createHandler, createListener, serve } from "./service/server.js";
export { validated } from "./service/validate.js";
export { NotHeldError, ReplacedError } from "./worker/errors.js";
export { Worker } from "./worker/worker.js";
