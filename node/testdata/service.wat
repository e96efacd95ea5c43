;; A service that replies "wasm-1" to the first turn of every call. Build: wat2wasm service.wat
(module
  (memory (export "memory") 1)
  (data (i32.const 0) "{\"v\":1,\"name\":\"cart\",\"release\":\"wasm-1\",\"version\":1}")
  (data (i32.const 128) "{\"entities\":[{\"turns\":[{\"reply\":\"wasm-1\"}]}]}")
  (func (export "drover_service_v1"))
  (func (export "drover_buffer") (param i32) (result i32) (i32.const 1024))
  (func (export "drover_call") (param $at i32) (param i32) (result i64)
    (select (i64.const 52) (i64.const 0x800000002d)
      ;; the d of {"v":1,"op":"describe"
      (i32.eq (i32.load8_u offset=13 (local.get $at)) (i32.const 0x64)))))
