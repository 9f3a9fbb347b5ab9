# Everything a developer types. Tools are pinned in tools/go.mod and built by Go; nothing else is needed.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
TOOL := go tool -modfile=tools/go.mod
CI_TOOL := go tool -modfile=tools/ci/go.mod
VERSION = $(shell .ci/version)
# All packages are checked with each of these sets of tags. A few lines need the tag race, which builds all dependencies
# once more, so only the nightly uses it.
ALL_TAGS := long,nightly
# The packages with files that the tag long leaves out, and that the tags faults, mutants and nextversion build.
TAGGED = $(sort $(dir $(shell grep -rlE --include '*.go' '^//go:build.*(faults|mutants|nextversion|!long)' .)))
# Each system builds all dependencies once more.
SYSTEMS := windows/amd64 darwin/arm64 linux/arm64
# The modules with Go code beside the main one.
MODULES := examples bench test/interop

.PHONY: help
help: ## what can be made
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sort | awk -F ':.*## ' '{printf "%-12s %s\n", $$1, $$2}'

.PHONY: build
build: ## bin/revokd, static
	CGO_ENABLED=0 go build -trimpath -ldflags "-X main.version=v$(VERSION)" -o bin/revokd ./cmd/revokd

.PHONY: image
image: export GOOS = linux
image: build ## the image revokd from bin/revokd, nothing pulled
	docker build --target prebuilt -t revokd .

.PHONY: source-image
source-image: ## the same image, compiled inside the Go image
	docker build -t revokd .
	docker run --rm revokd version

.PHONY: dist
dist: ## bin/dist: archives, deb, rpm, wheel, npm tarball and jars of one version; PLATFORMS=linux/amd64 for fewer
	.ci/dist

ARCHS = $(shell go env GOARCH)
.PHONY: packages
packages: ## only the Linux archive, deb and rpm, for this machine or ARCHS="amd64 arm64"
	PLATFORMS="$(addprefix linux/,$(ARCHS))" .ci/dist programs

# A tag of an image cannot have a plus.
IMAGE = revokd:$(subst +,-,$(VERSION))
.PHONY: dist-image
dist-image: ## after make dist: the container images for amd64 and arm64, saved in bin/dist
	$(MAKE) -j1 dist-image-amd64 dist-image-arm64

# One at a time, because they have the same tag. The prebuilt target runs nothing, so it needs no emulator.
dist-image-%:
	context=$$(mktemp -d); trap 'rm -rf "$$context"' EXIT; \
	  tar -C "$$context" --strip-components 1 -xzf bin/dist/revokd_$(VERSION)_linux_$*.tar.gz; \
	  docker build --platform linux/$* --target prebuilt -t $(IMAGE) "$$context"
	docker save $(IMAGE) | gzip >bin/dist/revokd_$(VERSION)_image_$*.tar.gz
	cd bin/dist && sha256sum revokd_$(VERSION)_image_$*.tar.gz >>SHA256SUMS

.PHONY: release
release: ## after make dist, at a pushed tag: a draft release on GitHub with bin/dist; needs gh
	gh release create v$(VERSION) --verify-tag --draft --title v$(VERSION) --notes-file CHANGELOG.md bin/dist/*

.PHONY: workflows
workflows: ## actionlint on .github/workflows
	$(CI_TOOL) actionlint

.PHONY: vulncheck
vulncheck: ## known vulnerabilities in code that revokd calls; asks the Go vulnerability database
	$(CI_TOOL) govulncheck ./...

.PHONY: test
test: ## all tests but the long ones: those have the build tag long, and stages of their own in .ci/run
	go test ./...

.PHONY: sweeps
sweeps: ## the exhaustive tests in full, which go test ./... only samples
	.ci/run sweeps

.PHONY: race
race: ## the same under the race detector
	go test -race ./...

.PHONY: check check-main check-modules
check: check-main check-modules ## format, vet and staticcheck, for all modules and build tags

check-main:
	@unformatted="$$($(TOOL) gofumpt -l . | grep -v '^proto/' || true)"; if [ -n "$$unformatted" ]; then echo "not gofumpt-ed:"; echo "$$unformatted"; exit 1; fi
	for tags in $(ALL_TAGS); do go vet -tags "$$tags" ./...; $(TOOL) staticcheck -tags "$$tags" ./...; done
	go vet -tags faults,mutants,nextversion $(TAGGED); $(TOOL) staticcheck -tags faults,mutants,nextversion $(TAGGED)

check-modules:
	staticcheck=$$($(TOOL) -n staticcheck); for module in $(MODULES); do \
	  (cd $$module; go vet -tags long,nightly ./...; $$staticcheck -tags long,nightly ./...); \
	done

# Vet needs only the types of the dependencies, so the compiler does not optimize.
.PHONY: cross-vet
cross-vet: ## vet for other systems; SYSTEMS=windows/amd64 for fewer
	for target in $(SYSTEMS); do \
	  echo "go vet for $$target"; GOOS=$${target%/*} GOARCH=$${target#*/} CGO_ENABLED=0 \
	    go vet -gcflags 'all=-N -l -dwarf=false' -tags long,nightly ./...; \
	done

.PHONY: pictures
pictures: ## those of the console, made by its tests in Chromium; takes five minutes
	REVOKD_SHOTS=$(CURDIR)/docs/guide/console go test -C test/interop -tags long -count=1 ./browser

.PHONY: fuzz
fuzz: ## every fuzz target, FACTOR times as long as in CI (default 50)
	.ci/fuzz $${FACTOR:-50}

.PHONY: crash
crash: ## kill -9 loop on the real process, REVOKD_CRASH_ROUNDS rounds (default 300)
	REVOKD_CRASH_ROUNDS=$${REVOKD_CRASH_ROUNDS:-300} go test -tags long -count=1 -timeout 20m -v ./test/crash

.PHONY: crashes
crashes: ## every crash of recorded histories of the journal, FACTOR times as many as in CI (default 10)
	REVOKD_CRASH_FACTOR=$${FACTOR:-10} go test -tags long -count=1 -timeout 60m -v ./internal/journal

.PHONY: partitions
partitions: ## a cluster in network namespaces: cuts and loss, REVOKD_PARTITION_SECONDS each (default 60); root, iproute2, nftables
	REVOKD_PARTITION_SECONDS=$${REVOKD_PARTITION_SECONDS:-60} go test -tags long -count=1 -timeout 30m -v ./test/partition

.PHONY: figures
figures: ## five fsyncing processes: 10 000 revocations a second for a minute until all have them, and a million in one stream with single ones beside it
	REVOKD_FIGURES_RATE=10000 REVOKD_FIGURES_SECONDS=60 REVOKD_FIGURES_BULK=1000000 go test -tags long -count=1 -timeout 20m -v ./test/propagation

.PHONY: hostile
hostile: ## every port attacked while others use it
	go test -tags long -count=1 -timeout 5m -v ./test/overload

.PHONY: load
load: ## a burst, a crowd of REVOKD_LOAD subscribers (default 50 a core, at most 2000; each needs 3 MiB in the test), slow ones, a reconnect storm, logouts, while others are served
	go test -tags long,nightly -count=1 -timeout 20m -v ./test/overload

.PHONY: compose
compose: ## the cluster of docker-compose.yml, started and hurt: with Docker if an engine answers, and as root in namespaces
	go test -tags long -count=1 -timeout 15m -p 1 -v ./test/docker ./test/compose

.PHONY: failover
failover: ## kill -9 of the node that a client uses, REVOKD_FAILOVER_ROUNDS times (default 100), and a thousand clients that lose theirs
	REVOKD_FAILOVER_ROUNDS=$${REVOKD_FAILOVER_ROUNDS:-100} REVOKD_CROWD=1000 go test -tags long -count=1 -timeout 60m -v ./test/clients

.PHONY: examples
examples: ## the examples, a module of their own, with their tests
	go vet -C examples ./... && go test -C examples -count=1 ./...

.PHONY: bench
bench: ## all benchmarks, beside Redis, NATS and others: about 100 minutes on an idle machine; see bench/README.md
	bench/deps
	go run -C bench . $(ARGS)

.PHONY: bench-page
bench-page: ## measures the performance page and the README's figures anew, and writes them: 35 minutes on an idle machine
	bench/deps
	go run -C bench . -page
	go run -C bench . -publish

.PHONY: bench-lookup
bench-lookup: ## lookup latency beside maps, otter, and Redis clients if Redis is installed: a minute, with only Go
	go run -C bench . -scenario lookup -runs 1 -out bin/bench-lookup

.PHONY: bench-quick
bench-quick: ## the same with small sizes: shows that it works
	bench/deps
	go run -C bench . -quick

.PHONY: bench-go
bench-go: ## Go benchmarks of the packages, COUNT times (default 6), in the format of benchstat
	go test -run '^$$' -bench . -benchmem -count $${COUNT:-6} -timeout 120m ./internal/revocation ./ttlstore ./bloom ./internal/journal ./internal/token ./internal/node ./internal/replica ./client

.PHONY: readme-figures
readme-figures: ## the report and the figures in README.md and docs/performance.md, from bench/results
	go run -C bench . -publish

.PHONY: generate
generate: ## the code that is generated from proto/
	go generate ./proto/...

# The second package reads pages that the first writes.
.PHONY: reference
reference: ## the generated parts of the manual and of the alert rules
	go test ./internal/app/edge -update
	go test ./test/docs -update

.PHONY: sim
sim: ## simulated clusters: SEEDS seeds (default 3000) of 3 to 9 nodes, from SEED on
	go run ./cluster/replication/internal/simrun -seed $${SEED:-1} -seeds $${SEEDS:-3000}
	go run ./cluster/replication/internal/simrun -rogue -seed $${SEED:-1} -seeds $$(($${SEEDS:-3000} / 4))
	go run ./cluster/replication/internal/simrun -seed $${SEED:-1} -spread 1000

.PHONY: nemesis
nemesis: ## faults against a cluster of hosts, judged: REVOKD_NEMESIS_ROUNDS rounds (default 12); root, iproute2, nftables
	REVOKD_NEMESIS_ROUNDS=$${REVOKD_NEMESIS_ROUNDS:-12} go test -tags long -count=1 -timeout 12h -v ./test/nemesis

.PHONY: mutants
mutants: ## the tests against known bugs, one after the other
	go run ./test/mutants

.PHONY: mutation
mutation: ## mutation testing by Gremlins, on Linux; PARTS="bloom journal" for some of the parts in .ci/mutation
	.ci/mutation $(PARTS)

.PHONY: nightly
nightly: ## the fault programme of docs/contributing/reliability.md, which takes hours; FRACTION divides its counts
	.ci/reliability nightly $${FRACTION:-1}

.PHONY: release-check
release-check: ## ten nights in one; FRACTION divides its counts
	.ci/reliability release $${FRACTION:-1}
