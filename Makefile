# What people and CI run. `make` lists the targets; `make check` is what CI runs.

SHELL := /bin/sh
.DEFAULT_GOAL := help

# CI machines keep $HOME between runs, not the checkout.
ifeq ($(CI),true)
export CARGO_TARGET_DIR ?= $(HOME)/.cache/ebla/target
# Nothing is built twice from one checkout there.
export CARGO_INCREMENTAL ?= 0
# With few codegen units, the compiler repeats fewer inline functions.
export CARGO_PROFILE_DEV_CODEGEN_UNITS ?= 4
endif
TARGET_DIR = $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)

# Many tests wait most of the time.
export RUST_TEST_THREADS ?= $(shell echo $$(($$(nproc) + 4)))

# Seeds of the simulator, rounds of the tests with real processes, rows in those of restarts and at each
# level in those of copies, processes that die around splits and merges, cases of the crash matrix (`all`
# for every one), minutes of the storm, pairs of events: in `make sim` and `make chaos`.
SEEDS ?= 20000
SEEDS_IN_CHECK ?= 500
ROUNDS ?= 20
ROWS ?= 100000
KILLS ?= 6
CASES ?= 60
MINUTES ?= 10
PAIRS ?= 12

BENCHES = $(addprefix bench-,backup files logs memory ops overload peers rooms search series sql transactions users watch web wide)

.PHONY: help deps run build build-tests quick fix reference doc deb image released instructions
.PHONY: changed latency test test-deps test-rust test-clients upgrade-test
.PHONY: check check-deps check-files check-lint check-doc check-sim check-package check-embedding check-browser check-sdk
.PHONY: bench bench-meta bench-redis bench-replicas bench-zones $(BENCHES)
.PHONY: sim sim-mutants sql-mutants chaos chaos-bin pairs matrix storm operators soak partitions backups controls

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## install the Debian packages that the build needs
	@sh scripts/deps.sh

# The development build, whose dependencies `make test` reuses. Incremental state would only slow a first build down.
run: deps ## start a cluster on ./ebla-data, load real data, run a demo; DEMO=once stops after it
	CARGO_INCREMENTAL=0 cargo build --locked --bin ebla
	@EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/demo.sh $(if $(filter once,$(DEMO)),--once)

build: deps ## build the programs that tests run
	cargo build --locked --profile test --workspace --bin ebla --bin sim --bin chaos \
		--example chat --example failover --example orders --example telemetry --example visits

build-tests: build
	cargo test --locked --workspace --tests --no-run

changed: quick test-deps ## check what differs from the upstream branch, or from BASE=COMMIT
	@MAKE="$(MAKE)" sh scripts/changed.sh

test: test-rust test-clients ## test every feature at a small size, except for the SDKs and the browser

test-deps:
	@sh scripts/deps.sh test
	@sh scripts/clients.sh --install

test-rust: test-deps build ## part of test: the Rust tests, including those with real processes; ARGS=splits::
	cargo test --locked --workspace --tests --no-fail-fast -- $(ARGS)
	cargo test --locked --workspace --doc

test-clients: test-deps build ## part of test: psql, boto3 and other clients, and the tutorial; ARGS="sql -k pages"
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/clients.sh $(ARGS)

latency: test-deps build ## part of check: the tests with a limit on latency, one at a time; needs an idle machine
	EBLA_TIER=latency cargo test --locked --workspace --tests --no-fail-fast -- --test-threads=1 _in_time
	EBLA_TIER=latency EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/clients.sh -n0 -k _in_time

upgrade-test: test-deps build ## upgrade a cluster of the previous release under load; FROM=COMMIT or EBLA_OLD=PROGRAM
	sh scripts/upgrade-test.sh

quick: ## check format, house rules and manual in seconds; compiles no dependency
	cargo fmt --all --check
	cargo test --locked --quiet -p ebla-tidy --test quick

# Cheapest first, as far as they need no build. Each part also runs alone. Parts before a + use the CPU time that those
# behind it leave.
PARTS = quick check-files check-lint build check-embedding check-doc,build-tests+check-package,check-browser check-sim+check-sdk,test latency

check: ## run all checks of CI, part by part, and print their times; changes no file of the tree
	@MAKE="$(MAKE)" sh scripts/check.sh $(PARTS)

check-deps:
	@sh scripts/deps.sh check

check-files: check-deps ## part of check: protos, Python and shell scripts
	sh scripts/lint-protos.sh
	sh scripts/clients.sh --lint
	cd scripts && shellcheck binary.sh browser-check.sh changed.sh check.sh clients.sh compile-rocksdb.sh deb-check.sh deps.sh \
		embedding-check.sh find-prometheus.sh go-check.sh image.sh lint-protos.sh sdk-js.sh sdk-python.sh upgrade-test.sh

check-lint: deps ## part of check: clippy on all targets, with ebla-chaos and the seeded bugs
	cargo clippy --locked --workspace --lib --bins --tests --examples --all-features -- --deny warnings
	cargo clippy --locked -p ebla-tidy --test features -- --deny warnings
	cargo test --locked --quiet -p ebla-tidy --test features

check-doc: deps ## part of check: the API documentation
	RUSTDOCFLAGS="--deny warnings" cargo doc --locked --workspace --lib --no-deps --document-private-items

check-sim: build ## part of check: 500 seeds of the simulator
	"$(TARGET_DIR)/debug/sim" --seeds $(SEEDS_IN_CHECK)

check-package: check-deps build ## part of check: the demo of `make run`, and the Debian package
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/demo-check.sh
	sh scripts/deb-check.sh "$(TARGET_DIR)/debug/ebla"

check-embedding: build ## part of check: a program embeds Ebla; ARGS=--alone builds it outside the checkout
	sh scripts/embedding-check.sh "$(TARGET_DIR)" $(ARGS)

check-browser: check-deps build ## part of check: the console and offline replicas in Chromium
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/browser-check.sh

check-sdk: check-deps build ## part of check: the packages for Python and TypeScript, and the example in Go
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/sdk-js.sh
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/sdk-python.sh
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/go-check.sh

fix: ## format and apply the lints' suggestions
	cargo fmt --all
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

reference: deps ## write the generated pages of docs/reference again: commands, errors, limits, metrics, rights, routes
	EBLA_REFERENCE=write cargo test --locked --quiet -p ebla-tidy --test quick -- reference::
	EBLA_REFERENCE=write cargo test --locked --workspace --test program -- reference::

deb: deps ## pack this checkout for Debian and Ubuntu: a .deb in the target directory
	@sh scripts/deps.sh deb
	cargo build --locked --release --bin ebla
	@sh scripts/deb.sh "$(TARGET_DIR)/release/ebla" "$(TARGET_DIR)"

image: deps ## build a container image from that package; IMAGE=ebla names it, and without BASE=IMAGE it needs root
	@sh scripts/deps.sh image
	cargo build --locked --release --bin ebla
	@package=$$(sh scripts/deb.sh "$(TARGET_DIR)/release/ebla" "$(TARGET_DIR)") && sh scripts/image.sh "$$package" $(IMAGE)

bench: deps ## measure the cluster beside raw RocksDB, as a markdown table; ARGS="--rows 100000"
	cargo build --locked --release --bin ebla --bin ebla-bench
	"$(TARGET_DIR)/release/ebla-bench" rows --ebla "$(TARGET_DIR)/release/ebla" $(ARGS)

bench-backup: ## measure a backup and a restore beside cp, continuous backups and a standby; ARGS="--only continuous"
bench-files: ## measure files and the S3 port beside MinIO, if installed; ARGS="--minio PATH"
bench-logs: ## measure logs beside nats-server and redis-server, if installed; ARGS="--topics 0"
bench-memory: ## measure a table in memory beside one on disk; ARGS="--rows 100000"
bench-ops: ## measure how splits, drains, drops and deletions slow other requests; ARGS="--split-mb 10"
bench-overload: ## measure a quiet access token beside a greedy one; ARGS="--value-bytes 100000 --callers 256"
bench-peers: ## measure gets, sets, YCSB, a hot counter and an aged queue beside redis-server, valkey-server, kvrocks and etcd, if installed; ARGS="--quick"
bench-rooms: ## measure rooms beside nats-server and redis-server, if installed; ARGS="--rooms 100000"
bench-search: ## measure search beside tantivy, SQLite FTS5 and Meilisearch, if installed; ARGS="--cranfield DIR"
bench-series: ## measure series beside Prometheus, if installed; ARGS="--days 1"
bench-sql: ## measure SQL beside Debian's postgresql, which must be installed; ARGS="--scale 0.1"
bench-transactions: ## measure transactions beside etcd, if installed; ARGS="--before OLD_EBLA"
bench-users: ## measure idle sockets with a JWT each, and their reconnect storm; ARGS="--users 1000"
bench-watch: ## measure how long changes take to reach watches; ARGS="--rate 10000 --watches 1"
bench-web: ## measure 50,000 idle WebSockets, which need 110,000 open files; ARGS="--sockets 5000"
bench-wide: ## measure wide rows and the Bigtable port beside ordinary rows; ARGS="--rows 1000000"
$(BENCHES): bench-%: deps
	cargo build --locked --release --bin ebla --bin ebla-bench
	ulimit -Sn $$(ulimit -Hn); "$(TARGET_DIR)/release/ebla-bench" $* --ebla "$(TARGET_DIR)/release/ebla" $(ARGS)

bench-redis: deps ## measure Redis tables beside redis-server, which must be installed, and kvrocks; ARGS="--only disk"
	cargo build --locked --release --bin ebla
	python3 bench/redis_peers.py --ebla "$(TARGET_DIR)/release/ebla" $(ARGS)

bench-meta: deps ## measure the metadata core with 1,000 servers and 1,000,000 tablets
	cargo build --locked --release --bin ebla-bench
	"$(TARGET_DIR)/release/ebla-bench" meta $(ARGS)

bench-replicas: deps ## measure offline replicas beside PouchDB, if npm is installed; ARGS="--rows 10000"
	cargo build --locked --release --bin ebla --bin ebla-bench
	install -D -m 644 bench/pouchdb/package.json "$(TARGET_DIR)/pouchdb/package.json"
	-npm install --silent --no-audit --no-fund --prefix "$(TARGET_DIR)/pouchdb"
	ulimit -Sn $$(ulimit -Hn); "$(TARGET_DIR)/release/ebla-bench" replicas --ebla "$(TARGET_DIR)/release/ebla" \
		--pouchdb "$(TARGET_DIR)/pouchdb" $(ARGS)

bench-zones: deps ## measure a table whose every copy takes writes in three zones, as root; CUT=10m cuts one off
	cargo build --locked --release --bin ebla
	@EBLA_BIN="$(TARGET_DIR)/release/ebla" sh scripts/bench-zones.sh

instructions: deps ## count the instructions of fixed pieces of work; over 10 % more fails, ARGS=--write accepts
	@sh scripts/deps.sh instructions
	sh scripts/instructions.sh $(ARGS)

sim: deps ## check the models, then run many simulator seeds; SEEDS=20000, or explain one with SEED=n
	cargo build --locked --release --bin sim --bin models
	$(if $(SEED),,"$(TARGET_DIR)/release/models")
	"$(TARGET_DIR)/release/sim" $(if $(SEED),--seed $(SEED),--seeds $(SEEDS))
	$(if $(SEED),,"$(TARGET_DIR)/release/sim" --journals --seeds $(SEEDS))
	$(if $(SEED),,"$(TARGET_DIR)/release/sim" --deaths --seeds 2000)
	$(if $(SEED),,SPLIT_SEEDS=$(SEEDS) ROOM_SEEDS=1000 cargo test --locked --release -p ebla-kernel \
		--test kernel -- split_world room_world message_world)
	$(if $(SEED),,PLACEMENT_SEEDS=1000 cargo test --locked --release -p ebla-kernel --lib plan::search)
	$(if $(SEED),,FEED_SEEDS=$(SEEDS) cargo test --locked --release -p ebla-feed)
	$(if $(SEED),,REPLICA_SEEDS=$(SEEDS) cargo test --locked --release -p ebla-replica simulation)

sql-mutants: test-deps ## inject one known bug per invariant of schemas, SQL and search; its test must fail, and pass without it
	cargo build --locked --profile test --workspace --bin ebla --features ebla-schema/mutations
	@export EBLA_TIER=chaos EBLA_BIN="$(TARGET_DIR)/debug/ebla"; \
	for pair in CheckedByOldSchema:races PartialCountedTwice:in_parts TiesDropped:each_row_once UpdateUnconditional:increments \
		StaleHitShown:stale_rows ExpiredCounted:stale_rows PartLeftOut:without_a_part StatisticsOfAllKeys:other_keys \
		CommitUnsealed:encrypted_index RecentWritesMissed:generated_conditions CheckpointAfterQuery:of_the_past \
		FinishBeforeReadOnly:acknowledged_write DropWithoutLease:behind_a_drop RewriteDropsConditions:conditions_of_writes \
		ReceiptsLeftBehind:rewrite_loses_no_write RestoreUnlinked:restore_is_linked AlterDropsInactiveKey:an_altered_copy; do \
		sh scripts/clients.sh sql replicas -n0 -k "$${pair#*:}" || exit 1; \
		COLUMNS=500 EBLA_SEEDED_BUG=$${pair%:*} sh scripts/clients.sh sql replicas -n0 -k "$${pair#*:}" 2>&1 \
			| grep -E '^(SUB)?FAILED.*([Aa]ssert|psycopg.errors)' || { echo "missed $$pair"; exit 1; }; \
		echo "found $${pair%:*}"; \
	done

sim-mutants: deps ## inject one known bug per rule; the simulator must find each, and none without them
	cargo build --locked --profile test -p ebla-sim --features mutations --bin sim
	"$(TARGET_DIR)/debug/sim" --mutants
	"$(TARGET_DIR)/debug/sim" --mutants --control
	"$(TARGET_DIR)/debug/sim" --journals --mutants
	"$(TARGET_DIR)/debug/sim" --journals --mutants --control
	cargo test --locked -p ebla-master --features mutations --lib seeded_bug
	cargo test --locked -p ebla-kernel --features mutations --tests seeded_bug

chaos pairs backups matrix storm sim sim-mutants: export EBLA_TIER = chaos

chaos: build ## run all tests at full size, kill processes for ROUNDS=20, then run the pairs, the matrix and the storm
	$(MAKE) test RUST_TEST_THREADS=2
	@for round in $$(seq $(ROUNDS)); do \
		echo "== round $$round of $(ROUNDS)"; \
		ROWS=$(ROWS) KILLS=$(KILLS) SEED=$$round cargo test --locked --workspace --test processes -- \
			--test-threads=1 copies:: restarts:: faults:: splits:: merges:: moves:: || exit 1; \
	done

	$(MAKE) pairs matrix storm operators controls partitions
	$(MAKE) partitions ARGS=--levels
	$(MAKE) backups ROWS=1000000

pairs: build ## put every kind of data through random pairs of events; PAIRS=12 SEED=1
	PAIRS=$(PAIRS) SEED=$(or $(SEED),1) cargo test --locked --workspace --test crossing -- --ignored --nocapture random_pairs

controls: check-deps build ## put every control of the console that writes through a double click, a lost answer, a conflict and a revoked token
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" sh scripts/browser-check.sh console '^control: '

backups: build ## back up ROWS=1000000 rows to a directory and a bucket in chains, restore and compare them
	ROWS=$(if $(filter file,$(origin ROWS)),1000000,$(ROWS)) cargo test --locked --workspace --test processes \
		-- --test-threads=1 --nocapture backup_chain::

chaos-bin: deps ## build ebla-chaos, whose servers fail where EBLA_FAILPOINTS says; not for real data
	cargo build --locked --profile test --workspace --bin ebla-chaos --features ebla/failpoints

matrix: build chaos-bin ## crash at each durable step; CASES=60 or all, SEED=1, or one with CASE=...
	EBLA_BIN="$(TARGET_DIR)/debug/ebla-chaos" "$(TARGET_DIR)/debug/chaos" matrix --seed $(or $(SEED),1) \
		$(if $(CASE),--case $(CASE),$(if $(filter all,$(CASES)),,--cases $(CASES)))

# Runs a command in a network namespace of its own, in which all connections together move at most RATE.
SLOW_NETWORK = unshare --net sh -c 'ip link set lo up && tc qdisc add dev lo root tbf rate $(RATE) burst 256kb latency 100ms && exec "$$@"' --

storm: build ## split, move, drain and kill at random under load; clients must see no error; MINUTES=10 SEED=1 RATE=50mbit
	$(if $(RATE),@sh scripts/deps.sh partitions)
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" $(if $(RATE),$(SLOW_NETWORK)) "$(TARGET_DIR)/debug/chaos" storm --seed $(or $(SEED),1) \
		--seconds $$(( $(MINUTES) * 60 ))

operators: build ## run the procedures of backups and standbys at random, with a faulty bucket; ROUNDS=20 SEED=1 EBLA_BIN=PROGRAM
	EBLA_BIN="$(or $(EBLA_BIN),$(TARGET_DIR)/debug/ebla)" "$(TARGET_DIR)/debug/chaos" operators --seed $(or $(SEED),1) --cases $(ROUNDS)

soak: deps ## age a cluster under a steady load; no resource may keep rising; MINUTES=30 SEED=1 EBLA_BIN=PROGRAM
	$(if $(EBLA_BIN),,cargo build --locked --release --bin ebla)
	cargo build --locked --profile test --workspace --bin chaos
	EBLA_BIN="$(or $(EBLA_BIN),$(TARGET_DIR)/release/ebla)" "$(TARGET_DIR)/debug/chaos" soak --seed $(or $(SEED),1) \
		--seconds $$(( $(if $(filter file,$(origin MINUTES)),30,$(MINUTES)) * 60 )) $(ARGS)

partitions: build ## disconnect real hosts from each other and check the clients' histories; ROUNDS=20 SEED=1, as root
	@sh scripts/deps.sh partitions
	cargo build --locked --profile test --workspace --bin ebla-partitions
	EBLA_BIN="$(TARGET_DIR)/debug/ebla" "$(TARGET_DIR)/debug/ebla-partitions" --seed $(or $(SEED),1) --seeds $(ROUNDS) $(ARGS)

released: deps ## keep what this release leaves on disk and answers in SQL, for the tests of later ones; VERSION=0.2.0
	$(if $(VERSION),,$(error give the release, such as VERSION=0.2.0))
	cargo build --locked --release --bin ebla
	python3 cluster-tests/released/make.py "$(TARGET_DIR)/release/ebla" "cluster-tests/released/$(VERSION)" $(ARGS)
	python3 cluster-tests/released/statements.py record "$(TARGET_DIR)/release/ebla" "cluster-tests/released/$(VERSION)"

doc: ## build the documentation of all crates
	cargo doc --workspace --no-deps
