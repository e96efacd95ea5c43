;; A service that has no image, because it drops a segment. It answers with a digit that counts its calls.
(module
  (memory (export "memory") 1)
  (data $zero "0")
  (func (export "drover_service_v1"))
  (func (export "_initialize") (memory.init $zero (i32.const 0) (i32.const 0) (i32.const 1)) (data.drop $zero))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 1024))
  (func (export "drover_call") (param i32 i32) (result i64)
    (i32.store8 (i32.const 0) (i32.add (i32.load8_u (i32.const 0)) (i32.const 1)))
    (i64.const 1)))
