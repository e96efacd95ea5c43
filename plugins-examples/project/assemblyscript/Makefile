DROVER ?= drover
export PATH := $(CURDIR)/node_modules/.bin:$(PATH)
# What the standard library asks of its host: drover.ts has it.
USE = abort=drover/abort,trace=drover/trace,console=drover/console,seed=drover/seed,Date=drover/Clock
# Only a policy exports its terms.
TERMS ?= $(shell grep -qw registerPolicy strategy.ts && echo terms.ts)

define COMPILE
asc strategy.ts $(TERMS) -O3 --runtime stub --use $(USE) -o build/my-strategy.wasm
"$(DROVER)" strategy link build/my-strategy.wasm
endef

compiler:
	@command -v asc >/dev/null || { echo 'AssemblyScript is needed: npm install (in this folder; npm itself comes with apt-get install npm)'; exit 1; }
