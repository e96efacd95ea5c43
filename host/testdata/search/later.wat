;; A policy for two nodes. It has no terms if its input is as short as the warm-up's, and otherwise balances bytes.
(module
  (memory (export "memory") 1)
  (data (i32.const 1024) "\a1\65terms\80")
  (data (i32.const 2048) "\a1\65terms\81\a3\64kind\67balance\62of\66#bytes\65nodes\d8\47\50")
  (func (export "drover_abi_v1"))
  (func (export "drover_buffer") (param $len i32) (result i32)
    (i32.const 4096))
  (func (export "drover_terms") (param $ptr i32) (param $len i32) (result i64)
    (select (i64.const 0x0000040000000008) (i64.const 0x0000080000000039) (i32.lt_u (local.get $len) (i32.const 380))))
  (func (export "drover_price") (param $shard i32) (param $to i32) (result i64)
    (i64.const 7)))
