DROVER ?= ../../bin/drover
PORT ?= 8080
export TARGETS_PORT ?= 9100

.PHONY: run
run: $(DROVER)
	@command -v prometheus promtool curl >/dev/null || { echo 'Install Prometheus and curl first.'; exit 1; }
	exec $(DROVER) dev --port $(PORT) --also 'go run ./targets'

../../bin/drover:
	$(MAKE) -C ../.. build
