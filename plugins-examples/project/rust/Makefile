DROVER ?= drover
# With WASI, std has its clocks and println!. Rust before 1.78 calls that target wasm32-wasi.
has = $(if $(wildcard $(shell { rustc --print target-libdir --target $(1); } 2>/dev/null)),$(1))
TARGET := $(or $(call has,wasm32-wasip1),$(call has,wasm32-wasi),$(call has,wasm32-unknown-unknown),wasm32-wasip1)

define COMPILE
cargo build --quiet --release --target $(TARGET) --target-dir target
cp target/$(TARGET)/release/strategy.wasm build/my-strategy.wasm
"$(DROVER)" strategy link build/my-strategy.wasm
endef

compiler:
	@command -v cargo >/dev/null && [ -d "$$(rustc --print target-libdir --target $(TARGET) 2>/dev/null)" ] || { \
	  if command -v rustup >/dev/null; then echo 'Rust for WebAssembly is needed: rustup target add $(TARGET)'; \
	  else echo 'Rust for WebAssembly is needed: apt-get install cargo libstd-rust-dev-wasm32 lld'; fi; exit 1; }
