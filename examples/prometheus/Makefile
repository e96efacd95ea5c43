DROVER ?= ../../bin/drover
PORT ?= 8080
export TARGETS_PORT ?= 18100

.PHONY: run
run: $(DROVER)
	@for p in prometheus promtool curl; do command -v $$p >/dev/null || { echo "Install $$p first."; exit 1; }; done
	exec $(DROVER) dev --port $(PORT) --also 'go run ./targets'

../../bin/drover:
	$(MAKE) -C ../.. build
