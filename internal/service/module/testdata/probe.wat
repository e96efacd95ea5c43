;; A service that does what the first byte of the request says. Build it with sdk/build.sh.
(module
  (import "drover" "log" (func $log (param i32 i32 i32)))
  (memory (export "memory") 1)
  (global $calls (mut i32) (i32.const 0))
  (data (i32.const 0) "00")
  (data (i32.const 16) "panic: boom")
  (func (export "drover_service_v1"))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 1024))
  (func $recurse (call $recurse))
  (func (export "drover_call") (param $at i32) (param $length i32) (result i64)
    (local $op i32)
    (local.set $op (i32.load8_u (local.get $at)))
    ;; count: increments a global and a byte of memory, and answers with both digits
    (if (i32.eq (local.get $op) (i32.const 0x63)) (then
      (global.set $calls (i32.add (global.get $calls) (i32.const 1)))
      (i32.store8 (i32.const 0) (i32.add (global.get $calls) (i32.const 0x30)))
      (i32.store8 (i32.const 1) (i32.add (i32.load8_u (i32.const 1)) (i32.const 1)))
      (return (i64.const 2))))
    ;; loop
    (if (i32.eq (local.get $op) (i32.const 0x6c)) (then (loop $again (br $again))))
    ;; panic
    (if (i32.eq (local.get $op) (i32.const 0x70)) (then
      (call $log (i32.const 8) (i32.const 16) (i32.const 11))
      (unreachable)))
    ;; recurse
    (if (i32.eq (local.get $op) (i32.const 0x72)) (then (call $recurse)))
    ;; grow: by 1 MiB
    (if (i32.eq (local.get $op) (i32.const 0x67)) (then
      (if (i32.lt_s (memory.grow (i32.const 16)) (i32.const 0)) (then (unreachable)))))
    ;; outside: answers with an address beyond the memory
    (if (i32.eq (local.get $op) (i32.const 0x6f)) (then (return (i64.const 0x7000000000000001))))
    ;; anything else is echoed
    (i64.or (i64.shl (i64.extend_i32_u (local.get $at)) (i64.const 32)) (i64.extend_i32_u (local.get $length)))))
