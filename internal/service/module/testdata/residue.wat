;; A service that grows its memory, answers with one byte if it finds a trace of an earlier call, and then leaves
;; traces everywhere. The request "trap" ends in a trap. Build it with sdk/build.sh.
(module
  (memory (export "memory") 8)
  (global $seen (mut i64) (i64.const 0))
  (func (export "drover_service_v1"))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 0))
  (func (export "drover_call") (param i32 i32) (result i64)
    (local $op i32) (local $at i32) (local $found i64)
    (local.set $op (i32.load8_u (i32.const 0)))
    (if (i32.eq (local.get $op) (i32.const 0x7b)) (then (return (i64.const 0)))) ;; the warm-up
    (local.set $found (global.get $seen))
    (if (i32.ne (memory.grow (i32.const 1)) (i32.const 8)) (then (local.set $found (i64.const 1))))
    (local.set $at (i32.const 64)) ;; behind the request
    (loop $scan
      (local.set $found (i64.or (local.get $found) (i64.load (local.get $at))))
      (local.set $at (i32.add (local.get $at) (i32.const 8)))
      (br_if $scan (i32.lt_u (local.get $at) (i32.const 0x90000))))
    (memory.fill (i32.const 0) (i32.const 0xff) (i32.const 0x90000))
    (global.set $seen (i64.const 1))
    (if (i32.eq (local.get $op) (i32.const 0x74)) (then (unreachable)))
    (i64.extend_i32_u (i64.ne (local.get $found) (i64.const 0)))))
