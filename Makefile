# Quorumail. `make help` lists the targets. `make dev` and `make test` must work with the make 3.81 of macOS.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# dev: quick to build, with assertions. release: optimised, for benchmarks and images.
PROFILE ?= dev
IS_DEV   = $(filter dev test,$(PROFILE))

# Builds go to target/. Where .ci/run has created the shared directory, the dev builds of all checkouts go there.
ifneq ($(and $(IS_DEV),$(filter-out help down packages python-tools tools version bench% dist% images fuzz,$(MAKECMDGOALS))),)
SHARED_TARGET := $(wildcard $(HOME)/.cache/quorumail/target)
endif
export CARGO_TARGET_DIR ?= $(or $(SHARED_TARGET),$(CURDIR)/target)
ifeq ($(CARGO_TARGET_DIR),$(SHARED_TARGET))
$(shell CARGO_TARGET_DIR='$(CARGO_TARGET_DIR)' tests/claim-build.sh >&2)
endif

TARGET   = $(if $(IS_DEV),debug,$(PROFILE))
BIN      = $(abspath $(CARGO_TARGET_DIR))/$(TARGET)
OUT     := $(CURDIR)/out
IMAGE   ?= quorumail/quorumail:dev
export QUORUMAIL_BIN := $(BIN)

PROGRAMS  := -p quorumail-server -p quorumail-operator -p quorumail-bench
WORKSPACE := --workspace --exclude quorumail-sim
# Naming any example makes cargo give all libraries the features that the tests need, so the tests reuse this build.
AS_TESTED := $(WORKSPACE) --example journal_bench
BUILD     ?= $(if $(IS_DEV),$(AS_TESTED) --bins,$(PROGRAMS)) $(if $(WITH_TESTS),--tests)

NEEDS := tests/prerequisites.sh
SUITE := python3 tests/suites/suites.py
say = @printf '\n== %s (%s)\n' "$(1)" "$$(date +%T)"

.PHONY: help dev test tests ci ci-rest test-all ci-prerequisites test-bare check
.PHONY: demo demo-prerequisites down build images image-archive manifests

help: ## This list
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{ printf "%-12s%s\n", $$1, $$2 }'

dev: BUILD = $(if $(IS_DEV),$(AS_TESTED),$(PROGRAMS)) --bin mailnode --bin quorumail --no-default-features
dev: build ## Three mailnodes on this machine with a sample office (Ctrl-C stops them); takes ARGS
	$(call say,Starting; for other ports or to keep the mail: make dev ARGS='--base-port 100 --data DIR')
	'$(BIN)/quorumail' dev --sample $(ARGS)

test: ## The crate tests, and delivery, failover and restore with real processes; needs no root and installs nothing
	@$(NEEDS) rust cc writable python loopback
	@$(SUITE) test

# Without this rule, the folder of that name would make the command succeed.
tests: test

ci: ci-prerequisites ## What CI runs: `make test`, lint, end-to-end tests, Kubernetes, and short runs of the fault tests
	@$(SUITE) ci

ci-rest: ci-prerequisites ## `make ci` without `make test`
	@$(SUITE) ci-rest

test-all: ci-prerequisites ## Every test, in four parts that also run alone: PART=kubernetes-1, kubernetes-2, long or local
	@$(SUITE) $(or $(PART),test-all)

ci-prerequisites:
	@$(NEEDS) root rust cc python clippy go

test-bare: ## Runs `make dev`, `make test` and `make lint` on a new, minimal Debian 12; STEPS='dev test' selects some
	@$(NEEDS) root rust python go
	tests/bare.sh $(STEPS)

check: lint unit ## Lint and all crate tests

demo: PACKAGES = $(DEMO_PACKAGES)
demo: EXTRAS = none
demo: demo-prerequisites packages build cluster image-archive ## A tour on a real Kubernetes: install, send and read mail, kill a mailnode
	$(call say,Demo)
	$(PYTHON) tests/e2e/demo.py

demo-prerequisites:
	@$(NEEDS) root rust cc python go

down: ## Stops the local Kubernetes and everything it started
	@if [ -x $(OUT)/cluster ]; then $(OUT)/cluster down; fi

build: ## The programs, in target/debug; PROFILE=release builds them in target/release
	@$(NEEDS) rust cc writable
	$(call say,Building ($(PROFILE)); the first build takes several minutes)
	cargo build --profile $(PROFILE) $(BUILD)
ifeq ($(CARGO_TARGET_DIR),$(SHARED_TARGET))
	@mkdir -p target/$(TARGET) && ln -sf $(addprefix $(BIN)/,mailnode operator quorumail quorumail-bench) target/$(TARGET)
endif

images: ## The container image, release build, as out/quorumail.tar
	$(MAKE) build cluster image-archive PROFILE=release

image-archive:
	$(call say,Building the image $(IMAGE))
	rm -rf $(OUT)/image && mkdir -p $(OUT)/image/bin
	for program in mailnode operator quorumail; do \
	  objcopy --strip-debug $(BIN)/$$program $(OUT)/image/bin/$$program; done
	$(OUT)/cluster image --name $(IMAGE) --containerfile Containerfile.prebuilt --context $(OUT)/image --out $(OUT)/quorumail.tar

manifests: python-tools cluster-program build ## Writes the generated files: CRDs, reference pages, plain manifests, dashboards
	$(BIN)/crdgen
	HELM=$$($(OUT)/cluster tool helm)/helm tests/lint-chart.sh --write
	$(PYTHON) tests/dashboards.py --write

include tests/tools.mk tests/stages.mk tests/fuzz/fuzz.mk tests/bench/bench.mk release.mk
