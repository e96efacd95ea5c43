
# The files that the module is built from. Add directories outside the project here.
SOURCES = .
SKIP = -name '.?*' ! -name .cargo ! -name .. -o -name '*~' -o -name '*.wasm' -o -name '*.md' -o -name '*.log' \
  -o -name node.toml -o -name Cargo.lock -o -name node_modules -o -type d -name 'data-*' \
  -o -path ./build -o -path ./target -o -path ./scenarios

# A step that has succeeded leaves a file whose name has a checksum of its inputs. Unlike modification times, that also
# covers deleted files and an older drover. A step that fails or is killed leaves no such file.
sum = { $(1); } 2>/dev/null | LC_ALL=C sort | cksum | tr ' ' -
sum_sources = $(call sum,find -L $(SOURCES) \( $(SKIP) \) -prune -o -type f -exec cksum {} +)
sum_scenarios = $(call sum,find -L scenarios -type f -name '*.toml' -exec cksum {} +)
SOURCES_SUM := $(shell $(sum_sources))
BUILT := build/built-$(SOURCES_SUM)-$(shell $(call sum,cksum <"$$(command -v "$(DROVER)")"))
TESTED := build/tested-$(shell $(sum_scenarios))
# Each make keeps its own copy of what it tests, because drover dev may build at the same time.
COPY := build/tested-by-$(shell echo $$$$)
CHECK_COPY = cmp -s build/my-strategy.wasm $(COPY) || { rm -f $(BUILT) $(COPY); \
  echo 'Another make has rebuilt the module during its tests. Run make again.' >&2; exit 1; }

.PHONY: all build test compiler build/dev/my-strategy.wasm
.DEFAULT_GOAL = all
.NOTPARALLEL:

# A node may watch my-strategy.wasm, so only a module that has passed all tests gets that name.
all: test
	@cmp -s $(TESTED) my-strategy.wasm || { cp $(TESTED) $(COPY) && mv $(COPY) my-strategy.wasm; }

build: $(BUILT)
test: $(TESTED)

# After an edit during a step, the next make starts again, even if that edit has been undone by then. The
# compiler may also have overwritten the newer module of another make.
$(BUILT): $(wildcard Cargo.lock) $(if $(and $(wildcard $(BUILT)),$(wildcard build/my-strategy.wasm)),,compiler)
	@mkdir -p build && rm -f build/built-* build/tested-*
	$(COMPILE)
	@if [ $(SOURCES_SUM) = "$$($(sum_sources))" ]; then touch $@; else rm -f build/built-*; fi

$(TESTED): $(BUILT) | $(HARNESS)
	@rm -f $@ && cp build/my-strategy.wasm $(COPY)
	$(UNIT_TESTS)
	"$(DROVER)" strategy test build/my-strategy.wasm scenarios --strict
	@$(CHECK_COPY)
	@[ $@ = "build/tested-$$($(sum_scenarios))" ] || rm -f $(BUILT)
	@mv $(COPY) $@

# drover dev gives this module to its own nodes, and runs the other tests afterwards.
build/dev/my-strategy.wasm: $(BUILT)
	@echo 'playing the scenarios' && mkdir -p build/dev && rm -f $@ && cp build/my-strategy.wasm $(COPY)
	"$(DROVER)" strategy test build/my-strategy.wasm scenarios
	@$(CHECK_COPY)
	@mv $(COPY) $@
