DROVER ?= ../../bin/drover
PORT ?= 8080

.PHONY: run
run: $(DROVER)
	@for p in psql python3; do command -v $$p >/dev/null || { echo "Install $$p first."; exit 1; }; done
	@test -n "$$DATABASE_URL" || { echo "Set DATABASE_URL, such as to postgres://localhost/postgres."; exit 1; }
	psql -Xq -v ON_ERROR_STOP=1 -f sites.sql "$$DATABASE_URL"
	exec $(DROVER) dev --port $(PORT) --also ./sync.sh

../../bin/drover:
	$(MAKE) -C ../.. build
