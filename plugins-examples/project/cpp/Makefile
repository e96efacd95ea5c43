DROVER ?= drover
LINK = -mexec-model=reactor -Wl,--stack-first -Wl,-z,stack-size=65536

define COMPILE
clang++ @compile_flags.txt $(LINK) -o build/my-strategy.wasm strategy.cc
"$(DROVER)" strategy link build/my-strategy.wasm
endef

compiler:
	@echo '#include <new>' | clang++ @compile_flags.txt $(LINK) -x c++ -O0 -o /dev/null - 2>/dev/null || { \
	  echo 'clang++ with its libraries for WebAssembly is needed: apt-get install clang lld wasi-libc' \
	    'libclang-rt-14-dev-wasm32 libc++-14-dev-wasm32 libc++abi-14-dev-wasm32 (for clang 14)'; exit 1; }
