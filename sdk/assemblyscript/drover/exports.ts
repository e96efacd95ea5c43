// The exports of docs/services/modules.md. The entry file passes them on with `export * from "./drover/exports"`.

import { resumable } from "./resume";
import { served } from "./service";
import { Writer } from "./writer";

export function drover_service_v1(): void {}

export function drover_buffer(length: u32): usize {
  return heap.alloc(length);
}

export function drover_call(request: usize, length: u32): u64 {
  const out = new Writer();
  served().handle(request, length, out);
  return packed(out);
}

export function drover_resume(): u64 {
  const call = resumable();
  return call === null ? 0 : packed(call.resume());
}

function packed(out: Writer): u64 {
  return (u64(out.start) << 32) | u64(out.length);
}
