// The types of messages and replies, as callers see them.
export {};
