;; A policy that has not been linked.
(module
  (memory (export "memory") 1)
  (func (export "drover_abi_v1"))
  (func (export "drover_buffer") (param $len i32) (result i32)
    (i32.const 4096))
  (func (export "drover_terms") (param $ptr i32) (param $len i32) (result i64)
    (i64.const 0)))
