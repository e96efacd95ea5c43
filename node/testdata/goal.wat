;; Gives every shard to the first node, which is its goal on two nodes. On any other number, its goal is invalid.
(module
  (memory (export "memory") 1)
  (data (i32.const 1024) "\a1\65moves\80")
  (data (i32.const 1088) "\a1\65homes\81\00")
  (data (i32.const 1152) "\a1\66shares\82\01\00")
  (func (export "drover_abi_v1"))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 4096))
  (func (export "drover_allocate") (param i32 i32) (result i64) (i64.const 0x0000044000000009))
  (func (export "drover_rebalance") (param i32 i32) (result i64) (i64.const 0x0000040000000008))
  (func (export "drover_goal") (param i32 i32) (result i64) (i64.const 0x000004800000000b)))
