TARGET := wasm32-unknown-unknown

.PHONY: build test

# A node loads __NAME__.wasm, so it is written only after the tests have passed.
build: test
	@[ -d "$$(rustc --print target-libdir --target $(TARGET) 2>/dev/null)" ] || { \
	  echo 'Rust for WebAssembly is missing. Run: rustup target add $(TARGET)'; \
	  echo 'With the Rust of Debian, run: apt-get install cargo libstd-rust-dev-wasm32 lld'; exit 1; }
	cargo build --quiet --release --target $(TARGET) --target-dir target
	cp target/$(TARGET)/release/service.wasm __NAME__.wasm

test:
	cargo test --quiet
