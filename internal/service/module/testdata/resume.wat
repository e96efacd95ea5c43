;; A service whose call traps if the request is one digit. drover_resume then declines for 0, always traps for 9, and
;; otherwise answers "1" at its Nth call.
(module
  (memory (export "memory") 1)
  (func (export "drover_service_v1"))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 0))
  (func (export "drover_call") (param i32 i32) (result i64)
    (i64.extend_i32_u (i32.div_u (local.get 1) (i32.ne (local.get 1) (i32.const 1)))))
  (func (export "drover_resume") (result i64) (local $digit i32)
    (local.set $digit (i32.load8_u (i32.const 0)))
    (if (i32.le_u (local.get $digit) (i32.const 0x31))
      (then (return (i64.extend_i32_u (i32.sub (local.get $digit) (i32.const 0x30))))))
    (i32.store8 (i32.const 0) (i32.sub (local.get $digit) (i32.ne (local.get $digit) (i32.const 0x39))))
    (unreachable)))
