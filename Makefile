# Signpost. `make` lists the targets.
export GO ?= go
# The commit's tag, or else its hash. A binary from plain go build reports the same version.
VERSION ?= $(shell git describe --tags --exact-match --dirty 2>/dev/null || git describe --always --exclude '*' --abbrev=12 --dirty 2>/dev/null || echo dev)
# This is expanded only where it is used. git describe changes the modification time of .git, which would
# invalidate the cached results of all tests that read the repository's root directory.
LDFLAGS  = -s -w -X main.version=$(VERSION)
FUZZTIME ?= 5s
COUNT   ?= 1
# The first seed and the number of histories of each kind.
SEED      ?= $(shell date +%s)
HISTORIES ?= 500
KUBO    ?= v0.43.0
# npm installs the newest versions of Helia 7 and its dependencies as of this date.
HELIA   ?= 2026-12-20
HELM    ?= v4.3.2
VULN    ?= v1.1.4
VULNDB  ?= latest
# OTHER is a commit that side-by-side also measures. FLAGS are options for side-by-side, such as -size 40000.
OTHER   ?=
FLAGS   ?=
# The systems that side-by-side measures. Without reference, it does not build storetheindex and indexstar.
SYSTEMS ?= serve,serve3,reference,floor
# The number of records of the large provider in scale.
RECORDS ?= 5000000
# The commit that upgrade starts from. With b0803ca, replicas still differ at the upgrade. With ccc7b2d7 and 79d0f24d, it also tests
# pools that have outgrown their machines.
FROM    ?= 1093accc
# The commit that operations upgrades from: the first release with signpost serve.
FIRST_SERVE ?= 3c4fbf1b
# The store benchmarks of bench and bench-long, as KIND/SIZE[/MEMORY[/WRITERS]].
# Each case runs in its own process, and in its own directory below TMPDIR.
BENCH_CASES      ?= store/1M plain/1M store/20M plain/20M ads10/200k ads100/50k
BENCH_LONG_CASES ?= store/200M/4GiB/1 store/200M/1GiB/1 store/1e9/4GiB/2 store/1e9/1GiB/2

# The Go version for release builds, regardless of which Go is installed.
TOOLCHAIN ?= $(shell sed -n 's/^toolchain //p' go.mod)
# Releases contain a static binary, built without cgo, for each of these architectures.
DIST_ARCHS ?= amd64 arm64
# Releases contain a macOS archive for each of these architectures. No test runs these binaries.
MACOS_ARCHS ?= amd64 arm64
DIST       ?= bin/dist
DEBS       ?= bin
IMAGE      ?= signpost:$(VERSION)
RELEASE    ?= bin/release
# The timestamp of all files in packages, for reproducible builds.
export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)

MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: dist macos deb image release units chart help build test test-all modules std quick unit unit-long real-time race checks simulator simulator-long histories single-fault-histories overlapping-histories life-histories processes lint tidy fuzz bench side-by-side transports capacity rehearsal growth aging crowd scale upgrade operations bench-long soak sim tools e2e kubernetes debian interop kubo helia vuln golden ci demo

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/signpost
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/signpost ./cmd/signpost

RELEASE_BUILD = GOTOOLCHAIN=$(TOOLCHAIN) CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=false -ldflags '$(LDFLAGS)'

dist: ## build static binaries for Linux, and their checksums, in bin/dist
	mkdir -p '$(DIST)'
	for arch in $(DIST_ARCHS); do \
	  GOOS=linux GOARCH=$$arch $(RELEASE_BUILD) -o '$(DIST)'/signpost-linux-$$arch ./cmd/signpost || exit 1; \
	done
	cd '$(DIST)' && sha256sum $(DIST_ARCHS:%=signpost-linux-%) >SHA256SUMS

macos: ## cross-compile for macOS: bin/dist/signpost-darwin-ARCH.tar.gz
	mkdir -p '$(DIST)'
	for arch in $(MACOS_ARCHS); do \
	  binary='$(DIST)'/signpost-darwin-$$arch; \
	  GOOS=darwin GOARCH=$$arch $(RELEASE_BUILD) -o "$$binary" ./cmd/signpost && \
	  cmd/signpost/deploy/archive.sh "$$binary" "$$binary.tar.gz" && rm "$$binary" || exit 1; \
	done

deb: dist ## build Debian packages from those binaries: bin/signpost_VERSION_ARCH.deb
	@command -v dpkg-deb >/dev/null || { echo 'this needs dpkg-deb; on Debian it is there, elsewhere install the package dpkg'; exit 1; }
	for arch in $(DIST_ARCHS); do \
	  cmd/signpost/deploy/debian/build.sh '$(DIST)'/signpost-linux-$$arch $$arch '$(VERSION)' '$(DEBS)' || exit 1; \
	done

image: ## build the container image IMAGE, from scratch, with docker
	docker build -f cmd/signpost/deploy/Dockerfile --build-arg VERSION='$(VERSION)' -t '$(IMAGE)' .

release: ## build all release artifacts reproducibly, in bin/release: make release VERSION=v1.2.3
	@test -z "$$(git status --porcelain)" || { echo 'commit your changes first'; exit 1; }
	@case '$(VERSION)' in v[0-9]*.*.*) ;; *) echo 'name the release: make release VERSION=v1.2.3'; exit 1;; esac
	rm -rf '$(RELEASE)'
	$(MAKE) deb macos DIST='$(RELEASE)' DEBS='$(RELEASE)'
	for arch in $(DIST_ARCHS); do \
	  cmd/signpost/deploy/image.sh '$(RELEASE)'/signpost-linux-$$arch $$arch signpost:$(VERSION) '$(RELEASE)'/signpost-image-$(VERSION)-$$arch.tar || exit 1; \
	done
	cmd/signpost/deploy/helm/package.sh '$(VERSION)' '$(RELEASE)'
	cd '$(RELEASE)' && sha256sum signpost* >SHA256SUMS

units: ## verify the systemd units; requires systemd
	@e2e/scripts/units.sh

chart: ## check and render the Helm chart with Helm; building Helm first takes a few minutes
	@test -x bin/helm-$(HELM) || { tmp=$$(mktemp -d) && GOBIN=$$tmp $(GO) install helm.sh/helm/v4/cmd/helm@$(HELM) && \
	  mkdir -p bin && mv $$tmp/helm bin/helm-$(HELM) && rmdir $$tmp; }
	SIGNPOST_HELM=$(CURDIR)/bin/helm-$(HELM) $(GO) test -C e2e -count 1 -run Helm -v

demo: build ## start a pool, publish the directory doc, find and fetch it, and keep running
	bin/signpost dev --demo doc

CPUS = $(shell getconf _NPROCESSORS_ONLN)

# These targets use the same build flags, so the binary, the checks, the tests and the processes that tests start share one build cache.
#   - cgo is off, as in releases. Only the race detector needs it.
#   - Omitting debug information saves a sixth of the compile time.
#   - With -trimpath, the cache also serves other clones.
#   - Version control stamps are off because git refuses to read another user's checkout.
SAME_FLAGS = build std quick lint unit unit-long race checks simulator simulator-long single-fault-histories overlapping-histories \
  life-histories processes e2e kubernetes debian interop golden scale side-by-side rehearsal crowd upgrade operations
$(SAME_FLAGS): export CGO_ENABLED := 0
$(SAME_FLAGS): export GOFLAGS += -buildvcs=false -trimpath -gcflags=all=-dwarf=false
race: export CGO_ENABLED := 1
# By default, every process that the race detector watches sleeps for a second before it exits.
race: export GORACE ?= atexit_sleep_ms=0

# The compiler and the linker are faster if they collect garbage only at a memory limit. The tests do not inherit these variables.
# The target build does not use this, because it must also work on machines with little memory.
FAST_TOOLS = -toolexec 'env GOGC=off GOMEMLIMIT=1GiB'

# Test binaries are stripped because they are not debugged, and vet is off because lint runs it.
TEST = $(GO) test $(FAST_TOOLS) -ldflags '-s -w' -vet=off
# Unit tests spend about half of their time waiting, so two packages run per CPU. The higher GOGC avoids most garbage collections.
UNIT = GOGC=400 $(TEST) -p $$((2 * $(CPUS)))

# On its own, the module e2e sees the root module as a dependency with a version, and would compile all of it a second time. In a workspace,
# they share the compiled packages. The tests do not inherit the workspace, because some run the go command in other modules.
WORKSPACE    = bin/go.work
IN_WORKSPACE = cd e2e && export GOWORK='$(CURDIR)/$(WORKSPACE)' &&
E2E_FLAGS    = -exec 'env -u GOWORK' -count 1
quick lint checks simulator simulator-long single-fault-histories overlapping-histories life-histories processes e2e: $(WORKSPACE)

$(WORKSPACE): go.mod
	@mkdir -p bin
	@{ grep -E '^(go|toolchain) ' go.mod; echo 'use ..'; echo 'use ../e2e'; } >$@

# All packages of the root module. Those whose tests take longest start first.
PACKAGES = ./indexer ./cmd/signpost ./assigner ./ingest ./store/... ./...

# tests-in returns a regular expression for the names of the tests in some files.
tests-in = ^($(shell grep -ho '^func Test\w*' $(1) | cut -c 6- | paste -s -d '|' -))$$

# Unit tests with these name suffixes check a wall-clock limit, so they run one at a time, after the others.
TIMED = (IsQuick|InTime)
TIMED_PACKAGES = $(sort $(dir $(shell grep -rlE --include='*_test.go' --exclude-dir=e2e --exclude-dir=bin '^func Test\w*$(TIMED)\b' ./*)))
UNTIMED = -skip '$(TIMED)$$'
SERIAL  = -p 1 -parallel 1 -run '$(TIMED)$$' $(TIMED_PACKAGES)

# The simulations of make test. The target simulator-long runs all others.
BASIC_SCENARIOS   = assignment freeze lookup
BASIC_SIMULATIONS = ^TestBasicScripts$$|$(call tests-in,$(BASIC_SCENARIOS:%=e2e/sim/scenario_%_test.go))

# The process tests of make test. They need no other programs and no privileges. The target e2e runs all others.
PROCESS_FILES = serve operate_dev operate_commands operate_config publish_restart faults_crash faults_sigterm security_secrets
PROCESS_TESTS = $(call tests-in,$(PROCESS_FILES:%=e2e/%_test.go))

# The process tests mostly wait, so the checks and simulations run beside them.
test: ## run the tests that need only Go: unit tests, simulated pools, basic process tests
	@$(MAKE) -j 2 modules std
	@$(MAKE) unit
	@$(MAKE) -j 2 processes checks simulator

# The tests on the real clock often leave the CPUs idle. The long simulations use that time.
test-all: test ## run test, and then lint, the long forms of the tests, the race detector, the remaining process tests and interop
	@$(MAKE) -j 3 lint tools helia
	@$(MAKE) -j 2 simulator-long real-time

real-time: # run the remaining tests on the real clock, one stage at a time, so that each finds the CPUs available
	@$(MAKE) unit-long
	@$(MAKE) race
	@$(MAKE) e2e
	@$(MAKE) interop

modules: # download all modules up front, which takes a third of the time of fetching them during builds
	@$(GO) mod download
	@cd e2e && $(GO) mod download

std: # build the standard library while the CPUs are idle during the module download
	@$(GO) build $(FAST_TOOLS) std

quick: ## run before a commit: gofmt, vet, the unit tests and the checks
	@test -z "$$(gofmt -l .)" || { gofmt -l .; echo 'gofmt -w the files above'; exit 1; }
	$(GO) vet ./...
	$(IN_WORKSPACE) $(GO) vet ./...
	@$(MAKE) unit
	@$(MAKE) checks

unit: ## run the unit tests of all packages with -short
	$(UNIT) -parallel 8 -timeout 10m -short $(UNTIMED) $(PACKAGES)

unit-long: ## run the unit tests that -short skips or makes smaller, and then those with time limits
	@long=$$($(GO) run -C e2e ./internal/longtests ..) && $(UNIT) -timeout 20m $(UNTIMED) $$long
	$(TEST) $(SERIAL)

race: ## run the unit tests with -short under the race detector
	$(UNIT) -race -timeout 20m -short $(UNTIMED) $(PACKAGES)
	$(TEST) -race -short $(SERIAL)

# Their results are not cached, because the go command ignores changes to files outside their module.
checks: ## run the tests in the subpackages of e2e: the docs, the promised interfaces, the OpenAPI document, the benchmark's tools
	$(IN_WORKSPACE) $(UNIT) $(E2E_FLAGS) -timeout 10m $$($(GO) list ./... | grep -vE '/e2e(/sim|/bench)?$$')

simulator: ## test whole pools in virtual time: the basic scenarios and scripts
	@$(IN_WORKSPACE) GOGC=400 $(TEST) $(E2E_FLAGS) -timeout 10m -run '$(BASIC_SIMULATIONS)' ./sim

# Virtual time does not depend on the load, so these run at the lowest priority. They can then go without a CPU for minutes.
simulator-long: ## run the simulations that the target simulator omits: the other scenarios and scripts, and histories with fixed seeds
	@$(IN_WORKSPACE) GOGC=400 nice -n 19 $(TEST) $(E2E_FLAGS) -timeout 80m -skip '$(BASIC_SIMULATIONS)' ./sim -stall 20m

histories: single-fault-histories overlapping-histories ## test both kinds of histories of simulated pools

single-fault-histories: ## test HISTORIES histories with one fault or planned operation at a time, starting at SEED
	$(IN_WORKSPACE) GOGC=400 $(TEST) $(E2E_FLAGS) -timeout 0 -v -run TestSingleFaultHistories ./sim -seed $(SEED) -histories $(HISTORIES)

overlapping-histories: ## test HISTORIES histories with overlapping faults, starting at SEED
	$(IN_WORKSPACE) GOGC=400 $(TEST) $(E2E_FLAGS) -timeout 0 -v -run TestOverlappingHistories ./sim -seed $(SEED) -histories $(HISTORIES)

life-histories: ## test HISTORIES histories in which a pool outgrows its machines and ages, starting at SEED
	$(IN_WORKSPACE) GOGC=400 $(TEST) $(E2E_FLAGS) -timeout 0 -v -run TestLifeHistories ./sim -seed $(SEED) -histories $(HISTORIES)

processes: ## run the basic tests of real Signpost processes
	@$(IN_WORKSPACE) $(TEST) $(E2E_FLAGS) -timeout 10m -parallel 6 -run '$(PROCESS_TESTS)' .

# staticcheck is a tool of the e2e module, so that importers of the root module do not inherit its requirements.
lint: ## run gofmt, vet and staticcheck
	@test -z "$$(gofmt -l .)" || { gofmt -l .; echo 'gofmt -w the files above'; exit 1; }
	cd e2e && $(GO) build -o ../bin/ honnef.co/go/tools/cmd/staticcheck
	$(GO) vet ./... && '$(CURDIR)/bin/staticcheck' ./...
	$(IN_WORKSPACE) $(GO) vet ./... && '$(CURDIR)/bin/staticcheck' ./...

tidy: ## tidy the root and e2e modules, and give each library that they share the newer of its two versions
	@e2e/scripts/tidy.sh

fuzz: ## run each fuzz test for FUZZTIME
	@for pkg in $$($(GO) list ./...); do \
	  for f in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
	    echo "$$pkg $$f"; $(GO) test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$pkg || exit 1; \
	  done; \
	done

bench: ## print the figures of doc/reference/benchmarks.md on this machine
	$(GO) test -run '^$$' -bench . -benchmem -count $(COUNT) ./ingest/schema
	$(GO) test -run '^$$' -bench . -benchmem -count $(COUNT) ./store
	$(GO) test -count 1 -timeout 0 -run '^TestFigures$$' -v ./store -figures '$(BENCH_CASES)'
	SIGNPOST_BENCH=1 $(GO) test -C e2e/bench -count 1 -timeout 30m -run '^TestBench(WholeWay|Announces|Pool|PoolCost|Popular|Beside|Snapshot|Restart)$$' -v
	@$(MAKE) side-by-side

side-by-side: ## compare serve on one and on three machines with storetheindex; FLAGS=-h lists the options
	$(GO) build -ldflags '-s -w' -o bin/bench/ ./cmd/signpost
	cd e2e && $(GO) build -ldflags '-s -w' -o ../bin/bench/ ./sidebyside/...
ifneq ($(findstring reference,$(SYSTEMS)),)
	cd e2e/interop && $(GO) build -ldflags '-s -w' -o ../../bin/bench/ github.com/ipni/storetheindex github.com/ipni/indexstar
endif
ifneq ($(OTHER),)
	@git cat-file -e '$(OTHER)^{commit}' || { echo 'this clone lacks commit $(OTHER): run git fetch --unshallow'; exit 1; }
	rm -rf bin/other && mkdir -p bin/other && git archive $(OTHER) | tar -x -C bin/other
	cd bin/other && GOWORK=off $(GO) build -ldflags '-s -w' -o ../bench/signpost-other ./cmd/signpost
	rm -rf bin/other
endif
	bin/bench/sidebyside -bin bin/bench -systems $(SYSTEMS) $(if $(OTHER),-other bin/bench/signpost-other) $(FLAGS)

transports: tools ## measure lookups over TLS and HTTP/2, with Signpost's own TLS and behind HAProxy and nginx
	@$(MAKE) side-by-side FLAGS='-transports $(FLAGS)'

capacity: ## measure the lookup and ingest capacity of serve on one to six machines
	@$(MAKE) side-by-side SYSTEMS=serve FLAGS='-capacity 1,2,3,6,6-zones,3-full,3-down $(FLAGS)'

rehearsal: ## measure a first sync of 1e9 entries, and the replacement of a machine; FLAGS=-h lists the options
	$(GO) build -ldflags '-s -w' -o bin/bench/ ./cmd/signpost
	cd e2e && $(GO) build -ldflags '-s -w' -o ../bin/bench/ ./rehearsal
	bin/bench/rehearsal $(FLAGS)

growth: ## ingest 1e8 entries on machines that each hold a third of them, then replace two; FLAGS='-entries 1e7' sets the size
	@$(MAKE) rehearsal FLAGS='-growth -entries 1e8 -dir bin/growth $(FLAGS)'

aging: ## replace 1e7 live entries ten times on three machines, with a peak and departing publishers; FLAGS='-entries 1e6' sets the size
	@$(MAKE) rehearsal FLAGS='-aging -entries 1e7 -dir bin/aging $(FLAGS)'

crowd: ## disturb one and three machines for ten minutes each with careless publishers and clients; needs Linux and an idle machine
	SIGNPOST_SOAK=1 $(GO) test -C e2e -count 1 -timeout 45m -v -run '^TestServeWithstandsACrowd$$' .

scale: ## model a very large index with a dense slice, sparse page files, and a provider with RECORDS records
	$(TEST) -run '^$$' -bench DenseSlice -benchtime 1x -cpu 1 ./store/internal/postings
	cd e2e/bench && SIGNPOST_BENCH=1 SIGNPOST_BENCH_RECORDS=$(RECORDS) $(TEST) -count 1 -timeout 0 -run '^TestBenchScale' -v .

# build-older builds bin/signpost-older from the commit in its argument.
define build-older
@git cat-file -e '$(1)^{commit}' || { echo 'this clone lacks commit $(1): run git fetch --unshallow'; exit 1; }
rm -rf bin/older && mkdir -p bin/older && git archive $(1) | tar -x -C bin/older
cd bin/older && GOWORK=off $(GO) build -ldflags '-s -w' -o ../signpost-older ./cmd/signpost
rm -rf bin/older
endef

upgrade: ## test upgrading pools of the commit FROM: stop all, upgrade, start all
	$(call build-older,$(FROM))
	SIGNPOST_OLDER_BINARY=$(CURDIR)/bin/signpost-older $(GO) test -C e2e -count 1 -timeout 30m -parallel 6 -run '^TestUpgrade(Refuses|Repairs|Migrates|Waits)'
	SIGNPOST_OLDER_BINARY=$(CURDIR)/bin/signpost-older SIGNPOST_OLDER_COMMIT=$$(git rev-parse '$(FROM)^{commit}') \
	  $(GO) test -C e2e -count 1 -timeout 30m -parallel 5 -run '^TestUpgradeRecovers'

operations: ## test a year of operations on pools of signpost serve behind HAProxy; needs root and make tools
	$(call build-older,$(FIRST_SERVE))
	SIGNPOST_OLDER_BINARY=$(CURDIR)/bin/signpost-older $(GO) test -C e2e -count 1 -timeout 20m -parallel 2 -v -run '^TestOperations$$'

bench-long: ## benchmark stores of 200M and 1e9 multihashes; prints the required resources first
	$(GO) test -count 1 -timeout 0 -run '^TestFigures$$' -v ./store -figures '$(BENCH_LONG_CASES)'

soak: export SIGNPOST_SEED ?= random
soak: tools kubo ## run the long forms of all tests, all unit tests under the race detector, and the Kubo tests
	$(GO) test -race -count 1 -timeout 4h $(PACKAGES)
	$(GO) test -count 1 -timeout 4h ./store -soak
	$(GO) test -count 1 -timeout 4h ./store/internal/wal -soak
	SIGNPOST_SOAK=1 $(GO) test -count 1 -timeout 4h ./assigner ./indexer ./ingest
	SIGNPOST_SOAK=1 $(GO) test -C e2e -count 1 -timeout 4h ./...
	cd e2e/interop && SIGNPOST_SOAK=1 $(GO) test -count 1 -timeout 1h ./...
	cd e2e && $(TEST) -count 1 -timeout 1h -run TestScripts ./sim -script 'testdata/soak/*.txt'
	@$(MAKE) histories
	@$(MAKE) upgrade
	@$(MAKE) upgrade FROM=b0803ca
	@$(MAKE) upgrade FROM=ccc7b2d7
	@$(MAKE) upgrade FROM=79d0f24d
	@$(MAKE) operations
	@$(MAKE) debian
	@$(MAKE) kubernetes

sim: ## simulate full-size pools in virtual time, and write their plots to bin
	@mkdir -p bin
	SIGNPOST_SOAK=1 $(GO) test -count 1 -timeout 2h -v ./assigner/internal/plansim -plots $(CURDIR)/bin

tools: ## install the programs that e2e needs, or print how to: Chromium, curl, nginx, HAProxy, promtool; as root, also iproute2 and nftables
	@e2e/scripts/tools.sh

e2e: tools ## run the process tests that the target processes omits: faults, browsers, proxies, packaging
	@$(IN_WORKSPACE) $(TEST) $(E2E_FLAGS) -timeout 30m -parallel 8 -skip '$(PROCESS_TESTS)' .

# These two run the go command in a network namespace, where it cannot download anything.
kubernetes: modules ## test the Helm chart in a real two-node cluster; requires root, and micromamba to install the cluster's programs
	e2e/testdata/kubernetes/cluster.sh bin/kubernetes $(GO) test -C e2e -vet=off -count 1 -timeout 20m -run '^TestKubernetes$$' -v

debian: modules ## install, upgrade and remove the Debian package under a real systemd; requires root, mmdebstrap and systemd-nspawn
	e2e/testdata/debian.sh $(GO) test -C e2e -vet=off -count 1 -timeout 20m -run '^TestDebian$$' -v

# These tests mostly wait, so more of them run concurrently than there are CPUs.
interop: helia ## test the reference implementation and Helia against Signpost (a separate Go module)
	cd e2e/interop && $(GO) mod download
	cd e2e/interop && $(GO) vet ./... && SIGNPOST_HELIA=$$(ls $(CURDIR)/bin/helia-$(HELIA).js 2>/dev/null) $(TEST) -count 1 -timeout 20m -parallel 6 ./...

helia: # bundle Helia for the browser test; without npm, that test is skipped
	@e2e/scripts/helia.sh $(HELIA)

kubo: ## test Kubo against a frontend; building Kubo first takes a few minutes
	@e2e/scripts/kubo.sh $(KUBO)
	cd e2e/interop && SIGNPOST_KUBO=$(CURDIR)/bin/ipfs-$(KUBO) $(GO) test -count 1 -run Kubo -v .

vuln: ## check dependencies and the release toolchain for known vulnerabilities; the database is a Go module unless GOVULNDB is set
	@e2e/scripts/vuln.sh $(VULN) $(VULNDB) $(TOOLCHAIN)
	$(GO) test -C e2e -count 1 -run '^TestKnownHoles' ./repository -vuln $(CURDIR)/bin/vuln.json

golden: ## regenerate the golden files in dependency order; review the diff afterwards
	SIGNPOST_GOLDEN=write $(GO) test -C e2e -count 1 ./openapi
	SIGNPOST_GOLDEN=write $(GO) test -count 1 ./cmd/signpost
	SIGNPOST_GOLDEN=write $(GO) test -C e2e -count 1 ./surface
	SIGNPOST_GOLDEN=write $(GO) test -C e2e -count 1 -run '^TestKustomizeFilesAreTheChart$$'
	SIGNPOST_GOLDEN=write $(GO) test -C e2e -count 1 ./repository

ci: test-all ## run what CI runs: all tests, then a check that the working tree is clean
	@test -z "$$(git status --porcelain)" || { git status --porcelain; echo 'the tree is not clean after the tests'; exit 1; }
