DROVER ?= drover
LINK = -Wl,--stack-first -Wl,-z,stack-size=65536

# A source that includes a header of the C library is built with that library. Any other needs only the compiler.
LIBC ?= $(shell { grep -hE '^.\s*include\s*<' *.c *.h | grep -vE '<(std(int|def|bool|arg)|limits|float)\.h>'; } 2>/dev/null)
ifeq ($(LIBC),)
FLAGS = @compile_flags.txt -Wl,--no-entry
else
FLAGS = --target=wasm32-wasi -O2 -mbulk-memory -mexec-model=reactor
endif

define COMPILE
clang $(FLAGS) $(LINK) -o build/my-strategy.wasm strategy.c
"$(DROVER)" strategy link build/my-strategy.wasm
endef

compiler:
	@command -v clang >/dev/null && command -v wasm-ld >/dev/null || { echo 'clang with wasm-ld is needed: apt-get install clang lld'; exit 1; }
ifneq ($(LIBC),)
	@echo '#include <stdio.h>' | clang $(FLAGS) -x c -O0 -o /dev/null - 2>/dev/null || { \
	  echo 'The C library for WebAssembly is needed: apt-get install wasi-libc libclang-rt-14-dev-wasm32' \
	    '(for clang 14)'; exit 1; }
endif
