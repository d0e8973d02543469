# All targets need Go and make. In addition, test-race needs a C compiler, test-interop needs apt and micromamba,
# test-faults, test-dist and test-deploy need Linux, and test-upgrade, test-old-releases and bench need the git history.
# The others name their needs below.

# In a clone without tags, the version is the release that the source names, with the commit.
NUMBER   := $(shell sed -n 's/^const release = "\(.*\)"$$/\1/p' cmd/sallyport/cli/version.go)
UNTAGGED := $(NUMBER)$(addprefix -g,$(shell git describe --always --exclude '*' --abbrev=8 --dirty 2>/dev/null))
VERSION  := $(shell git describe --dirty --match 'v[0-9]*' 2>/dev/null || echo $(UNTAGGED))
COMMIT   := $(shell git log -1 --format='-X main.commit=%H -X main.date=%cI' 2>/dev/null)
# Programs have no debug information (-w), but keep their symbols, which vulncheck and profiles need. For a debugger, use go build.
LDFLAGS  := -w -X main.version=$(VERSION) $(COMMIT)
FUZZTIME ?= 60s
DURATION ?= 5m
ARGS     ?=
NODEJS   := 24

# This table gives the commit of each release, because a clone may have no tags. Folders in bin and testdata are named by version.
# 0.1.0-dev is a development build from before the first release, of which the tests only read recorded data.
COMMIT_OF_0.1.0-dev := 9d8203c
COMMIT_OF_0.1.0     := d9c4b41
COMMIT_OF_0.2.0     := 396e3517
COMMIT_OF_0.3.0     := 08ce1e20
COMMIT_OF_0.4.0     := becfa175
COMMIT_OF_0.5.0     := 2521c43a
COMMIT_OF_0.6.0     := 6a459a44
COMMIT_OF_0.7.0     := 519a6af3
COMMIT_OF_0.8.0     := 423e5dd6

# RELEASE is the last release, from which a cluster is upgraded node by node.
RELEASE  := 0.8.0
RELEASED := bin/_$(RELEASE)
# EARLIER holds the releases from which the whole cluster must be stopped to upgrade.
EARLIER  := bin/_0.1.0 bin/_0.2.0 bin/_0.3.0 bin/_0.4.0 bin/_0.5.0 bin/_0.6.0 bin/_0.7.0

# Build tools are separate modules, so that their dependencies stay out of the main go.mod.
MODULES := $(dir $(wildcard deploy/go.mod deploy/*/go.mod))

PLATFORMS         ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 315532800)
SIGN              ?=
VULNDB            ?= https://vuln.go.dev

# All targets use the same build flags, so that they share Go's build cache. The compiler generates no debug information, which the
# linker would drop anyway.
export CGO_ENABLED := 0
export GOFLAGS     += -trimpath -gcflags=all=-dwarf=false

# With Go's default of 100, the compiler and the tests spend much of their time on collecting garbage.
LESS_GC := GOGC=300

# GO_TEST is go test with progress reports and a list of the skipped tests. It leaves vet to make check.
GO_TEST := go run ./internal/testing/testreport

# Property tests use a fixed seed. Set RAPID_SEED=0 to try new random cases.
export RAPID_SEED ?= 1

.DEFAULT_GOAL := help
.PHONY: help build dist demo docs test test-short test-race test-interop test-faults test-upgrade test-dist check vulncheck fuzz bench clean
.PHONY: test-long demo-chat check-format check-workflows nodejs test-frameworks test-kubernetes build-windows test-windows released-programs
.PHONY: test-old-releases test-install test-deploy check-gofumpt check-layout check-vet check-tidy check-static check-platforms check-modules
.PHONY: interop-programs

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## Build the static binary bin/sallyport
	@test -e bin/sallyport || echo 'The first build takes a few minutes.'
	$(LESS_GC) go build -ldflags '$(LDFLAGS)' -o bin/sallyport ./cmd/sallyport

build-windows: ## Build bin/sallyport.exe, which has the client commands for Windows
	GOOS=windows GOARCH=amd64 go build -ldflags '$(LDFLAGS)' -o bin/sallyport.exe ./cmd/sallyport

dist: ## Build archives, packages and the image for PLATFORMS in bin/dist (SIGN: a command that signs SHA256SUMS)
	rm -rf bin/dist
	go -C deploy/release run . -source ../.. -out ../../bin/dist -platforms '$(PLATFORMS)' \
		-version '$(VERSION)' -epoch '$(SOURCE_DATE_EPOCH)' -ldflags '$(LDFLAGS)'
	$(if $(SIGN),cd bin/dist && $(SIGN) SHA256SUMS)

demo: build ## Run the demo on loopback until Ctrl-C (without a terminal, or with ARGS=--exit, only its tour)
	@if [ -t 1 ]; then exec bin/sallyport demo $(ARGS); fi; \
		bin/sallyport demo --exit $(ARGS) && echo 'The demo has stopped. To keep it running without a terminal: bin/sallyport demo'

demo-chat: export PATH := $(CURDIR)/bin/_nodejs/bin:$(PATH)
demo-chat: nodejs build deploy/examples/chat/node_modules/.package-lock.json ## Run the example of a chat app against the demo
	node deploy/examples/chat/demo.mjs

docs: ## Regenerate the reference pages in docs/ from the code
	UPDATE_DOCS=1 go test -vet=off -run 'TestManualReference|TestOpenAPI' -count 1 ./cmd/sallyport/cli ./node/admin

# Tests start hundreds of nodes whose fsync calls slow each other down, so test and test-long keep their files in /dev/shm if it has
# enough space. The other test targets use the disk.
IN_MEMORY = $(shell findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | awk 'END { if ($$1 > 6e9 && !/noexec/) print "TMPDIR=/dev/shm" }')

# Packages start in this order. Those that take longest or wait on timers come early, so that others compile meanwhile.
PACKAGES ?= ./node/server ./cluster ./cmd/sallyport/demo ./bench ./transport ./cluster/gossip ./test/process ./cmd/sallyport/cli \
	./node/... ./api/... ./cmd/... ./raftfsm ./...

# One package more than there are cores uses the time in which tests wait. With many more, the tests' clusters lose their leaders.
CORES   := $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
AT_ONCE ?= $(shell expr $(CORES) + 1)
PARALLEL = $(if $(filter 1 2,$(CORES)),4,8)

# Most runs of the compiler and the linker end before they need a garbage collection.
WITHOUT_GC := env GOGC=off GOMEMLIMIT=1200MiB

RUN_TESTS = $(IN_MEMORY) $(LESS_GC) $(GO_TEST) -toolexec '$(WITHOUT_GC)' -p $(AT_ONCE) -parallel $(PARALLEL) -timeout 30m

# test-long runs the tests with such names, and test runs all others. If ARGS chooses tests by name, test leaves none of them out.
LONG    := Test.*_Long
BY_NAME  = $(filter -run -run=% -skip -skip=%,$(ARGS))

# LIST_LONG prints the package of each long test, without compiling anything.
LIST_LONG = go list -e -find -f '{{.ImportPath}} {{.Dir}}' $(PACKAGES) | while read -r package dir; do \
	grep -hs '^func $(LONG)(' "$$dir"/*_test.go | sed "s|.*|$$package|"; done

test: ## Run the tests of PACKAGES (all) except the long ones, with the flags of go test in ARGS
	@$(RUN_TESTS) $(if $(BY_NAME),,-skip '^$(LONG)$$') $(PACKAGES) $(ARGS)
	@test -n '$(if $(BY_NAME),chosen)' || $(LIST_LONG) | \
		awk 'END { if (NR) print "Left to make test-long (simulations, exhaustive tables and slow scenarios): " NR " of the tests" }'

test-long: ## Run the long simulations, exhaustive tables and slow scenarios of PACKAGES (all)
	@packages=$$($(LIST_LONG) | uniq); \
		test -n "$$packages" || { echo 'PACKAGES names no package with long tests: run make test' >&2; exit 1; }; \
		$(RUN_TESTS) -run '^$(LONG)$$' $$packages $(ARGS)

# test-short leaves out the packages that are tested mostly with running nodes or outside services.
NOT_SHORT := cmd/sallyport/(cli|bridge|demo)|node/(server|web/adminconsole|keys/(kms|nodekey|vault))|cluster/(gossip|backup)|bench
NOT_SHORT := $(NOT_SHORT)|cluster$$|internal/testing|test/(people|process)

test-short: ## Run make test for only the core packages, which start no node
	@$(MAKE) --no-print-directory test AT_ONCE=8 PACKAGES='$(shell go list ./... | grep -vE '/($(NOT_SHORT))(/|$$)')'

test-race: ## Run the quick and the long tests of PACKAGES (all) under the race detector
	CGO_ENABLED=1 $(LESS_GC) $(GO_TEST) -race -parallel 4 -timeout 40m $(PACKAGES) $(ARGS)

interop-programs test-interop test-frameworks: export PATH := $(CURDIR)/bin/_nodejs/bin:$(PATH)
interop-programs: bin/local-kms bin/_lemonldap bin/_services bin/_vault/bin/vault bin/_moto/bin/moto_server
interop-programs: bin/_fastmcp/bin/python bin/_gitea/bin/gitea bin/_caddy/bin/caddy bin/_code-server/bin/code-server
interop-programs: nodejs test/interop/node_modules/.package-lock.json

test-interop: interop-programs build ## Test third-party clients, servers and services with a node
	$(GO_TEST) -tags interop -count 1 -timeout 40m $(ARGS) ./test/interop

# test-interop runs only the two frameworks that are quick to install.
test-frameworks: bin/_openai-agents/bin/python test/interop/frameworks/node_modules/.package-lock.json
test-frameworks: nodejs build test/interop/node_modules/.package-lock.json ## Test five agent frameworks with a node and a stub model
	ALL_FRAMEWORKS=1 $(GO_TEST) -tags interop -count 1 -run ^TestFrameworks $(ARGS) ./test/interop

# Only a program that is linked with this flag lets tests inject panics.
WITH_PANICS := -X github.com/sallyport-gateway/sallyport/internal/task.panicsVariable=SALLYPORT_FAULT_PANICS

test-faults: build ## Run clusters of processes under faults for DURATION (5m) and check their responses
	go build -tags faults -ldflags '$(LDFLAGS) $(WITH_PANICS)' -o bin/sallyport-faults ./cmd/sallyport
	DURATION=$(DURATION) $(GO_TEST) -tags faults -count 1 -parallel 3 -timeout 60m -v ./test/faults

# The earlier releases carry no load, and compile a third faster without optimization. Their dependencies still come from the build cache.
$(EARLIER:=/sallyport): GOFLAGS += '-gcflags=./...=-N -l -dwarf=false'

released-programs: $(RELEASED)/sallyport $(RELEASED)/replay

TEST_UPGRADES = RELEASED=$(CURDIR)/$(RELEASED) $(GO_TEST) -tags faults,upgrade -run Upgrade -count 1 -p 2 -timeout 15m -v

test-upgrade: build released-programs ## Test the rolling upgrade from the last release and back, under load
	$(TEST_UPGRADES) ./test/faults ./raftfsm ./bench

test-old-releases: build released-programs $(EARLIER:=/sallyport) ## Build every earlier release, and upgrade a stopped cluster of each
	EARLIER='$(abspath $(EARLIER))' $(TEST_UPGRADES) ./test/faults

test-install: ## Build the program with go install from its module path
	$(GO_TEST) -tags install -run GoInstall -count 1 -timeout 20m ./test/repo

test-dist: dist build ## Install what dist built, and make a first call with the package and the image
	$(GO_TEST) -C deploy/release -count 1 ./...

test-deploy: build ## Run the chart and the Compose file, and make a first call with each
	$(GO_TEST) -C deploy -count 1 -parallel 8 ./...

# test-kubernetes needs root on Debian 12 or later, 2 GB of memory and 4 GB of disk. It downloads a Debian root file system with containerd
# into bin/, and installs Kubernetes there with micromamba, unless KUBE_BIN names a directory that has the programs.
KUBE_BIN  ?= bin/_kubernetes/bin
KUBE_ROOT := bin/_kubernetes-root.tar

test-kubernetes: PLATFORMS = linux/$(shell go env GOARCH)
test-kubernetes: $(KUBE_BIN)/kubelet $(KUBE_ROOT) dist ## Run the released chart on a real Kubernetes, in namespaces (needs root)
	KUBE_BIN=$(abspath $(KUBE_BIN)) KUBE_ROOT=$(abspath $(KUBE_ROOT)) go test -tags kubernetes -count 1 -timeout 90m -v $(ARGS) ./test/kubernetes

# test-windows runs the Windows build under Wine, against nodes on loopback. It needs root on Debian 12 or later for amd64, and 3 GB of disk.
# The PID namespace ends Wine's server with the tests.
WINE_ROOT := bin/_wine
WINE      := /usr/lib/wine/wine64
WITH_WINE  = env -i PATH=/usr/bin USER=root XDG_RUNTIME_DIR=/tmp WINE=$(WINE) WINEPREFIX=/tmp/wine WINEDEBUG=-all \
	WINEDLLOVERRIDES=mscoree,mshtml= unshare --pid --kill-child --mount-proc --root=$(WINE_ROOT)

test-windows: build-windows $(WINE_ROOT) ## Run the client commands for Windows under Wine (needs root)
	cp bin/sallyport.exe $(WINE_ROOT)
	GOOS=windows go test -c -o $(WINE_ROOT)/durable.exe ./internal/durable
	go test -c -tags wine -o $(WINE_ROOT)/process.test ./test/process
	$(WITH_WINE) sh -c '$(WINE) /durable.exe -test.v -test.run Busy && /process.test -test.v -test.run ^TestWindows'

$(RELEASED)/go.mod $(EARLIER:=/go.mod): bin/_%/go.mod:
	@git cat-file -e '$(COMMIT_OF_$*)^{commit}' 2>/dev/null || { \
		echo 'the history lacks the commit $(COMMIT_OF_$*) of $*, a release to upgrade from: run git fetch --unshallow' >&2; exit 1; }
	rm -rf $(@D) && mkdir -p $(@D).part
	git archive $(COMMIT_OF_$*) -- . ':!*_test.go' | tar -x -C $(@D).part
	mv $(@D).part $(@D)

$(RELEASED)/sallyport $(EARLIER:=/sallyport): bin/_%/sallyport: bin/_%/go.mod
	cd $(@D) && $(LESS_GC) go build -ldflags '-w -X main.version=$(COMMIT_OF_$*)' -o sallyport ./cmd/sallyport

$(RELEASED)/replay: raftfsm/testdata/replay.go.txt $(RELEASED)/go.mod
	mkdir -p $(RELEASED)/cmd/replay
	sed "s|\"sallyport/|\"$$(sed -n 's/^module //p' $(RELEASED)/go.mod)/|" $< >$(RELEASED)/cmd/replay/main.go
	cd $(RELEASED) && go build -o replay ./cmd/replay

# Each check is a target of its own, so that make --keep-going shows the failures of all.
check-format: check-gofumpt check-layout ## Check only format and layout, which is quick

check-gofumpt:
	@files=$$(go tool gofumpt -l .); test -z "$$files" || { echo "not formatted (go tool gofumpt -w .):"; echo "$$files"; exit 1; }

check-layout:
	go test -vet=off -run Layout -count 1 ./test/repo

check: check-format check-vet check-tidy check-static check-platforms check-modules ## Check format, vet, staticcheck, import rules and go.mod

TEST_TAGS := interop,faults,upgrade,kubernetes,wine,install,platforms

check-vet:
	$(LESS_GC) go vet -tags $(TEST_TAGS) ./...

check-tidy:
	go mod tidy -diff

check-static:
	$(LESS_GC) go tool staticcheck -tags $(TEST_TAGS) ./...

check-platforms: ## Check the program's types for each of PLATFORMS, without compiling it
	PLATFORMS='$(PLATFORMS)' $(LESS_GC) go test -vet=off -tags platforms -run TypeCheck -count 1 ./test/repo

check-modules:
	staticcheck=$$(go tool -n staticcheck) && for module in $(MODULES); do \
		(echo "== $$module" && cd $$module && go vet ./... && "$$staticcheck" ./... && go mod tidy -diff) || exit 1; done

check-workflows: bin/_actionlint/bin/actionlint ## Check the GitHub workflows with actionlint (needs micromamba)
	if [ -e $< ]; then PATH="$(CURDIR)/$(<D):$$PATH" actionlint .github/workflows/*.yml; fi

vulncheck: build ## Look for known vulnerabilities in the program (ARGS=-require: fail if VULNDB cannot be reached)
	go -C deploy/release run ./vulncheck -db '$(VULNDB)' $(ARGS) ../../bin/sallyport

fuzz: ## Run every fuzz target for FUZZTIME (60s) each
	@grep -roE --include='*_test.go' --exclude-dir=node_modules '^func Fuzz[[:alnum:]_]+' . | sort | while IFS=': ' read -r file _ target; do \
		echo "== $${file%/*} $$target"; go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 1s "$${file%/*}" || exit 1; done

bench: $(if $(ARGS),,$(RELEASED)/sallyport)
bench: build bin/caddy ## Run the benchmarks beside the last release, for over an hour (ARGS="calls -h": one scenario)
	go build -o bin/sallyport-bench ./bench
	bin/sallyport-bench $(or $(ARGS),suite -against $(RELEASED)/sallyport)

clean: ## Remove all build output
	rm -rf bin test/interop/node_modules test/interop/frameworks/node_modules deploy/examples/chat/node_modules

include test/tools.mk
