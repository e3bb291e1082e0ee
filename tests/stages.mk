# The stages of the test suites; included by the Makefile. Each also runs alone, and tests/suites/suites.py orders them.
WITH_S3   = QUORUMAIL_CLUSTER_BIN=$$($(OUT)/cluster bin)
WITH_NODE = PATH="$$(tests/node.sh):$$PATH"

.PHONY: lint
lint: PACKAGES = $(LINT_PACKAGES)
lint: lint-prerequisites packages lint-version $(DENY) cluster-program ## Formatting, clippy, layers, licences, scripts, docs, chart
	$(call say,Lint)
	cargo fetch --locked
	cargo fmt --all --check
	$(PYTHON) tests/lint/layout.py
	RUFF=$(RUFF) tests/lint/scripts.sh
	tests/lint/vendor.sh
	tests/lint/javascript.sh
	$(PYTHON) -m pytest -q -p no:cacheprovider tests/lint
	cargo clippy --workspace --all-targets -- -D warnings
	$(DENY) --offline check --hide-inclusion-graph licenses bans sources
	for module in tests/cluster tests/e2e/kstatus; do (cd $$module && test -z "$$(gofmt -l . | tee /dev/stderr)" && go vet ./...) || exit 1; done
	HELM=$$($(OUT)/cluster tool helm)/helm tests/lint-chart.sh
	tests/lint-alerts.sh

.PHONY: lint-prerequisites
lint-prerequisites:
	@$(NEEDS) rust cc python clippy go

# The other builds give libraries the features that the tests need. A release has only those of the programs.
.PHONY: check-programs
check-programs:
	cargo check $(PROGRAMS)

.PHONY: journeys journey-prerequisites
journey-prerequisites:
	@$(NEEDS) python
journeys: journey-prerequisites build ## Delivery, failover and restore with real processes; JOURNEY=NAME selects some
	$(call say,Journeys)
	python3 tests/suites/journeys.py $(JOURNEY) --report $(OUT)/reports/$@.xml

# tests/suites/crate_kinds.py assigns the kinds.
crate_tests = python3 tests/suites/crates.py $(UNIT) $(addprefix --kind=,$(1)) --report $(OUT)/reports/$@.xml \
	-- --profile $(PROFILE) $(WORKSPACE) --tests

.PHONY: unit-plain
unit-plain: ## The crate tests of `make test`; UNIT=NAME selects some
	@$(NEEDS) rust cc python loopback
	$(call say,Crate tests)
	$(call crate_tests,plain)

.PHONY: unit unit-short unit-system unit-long
unit: ## All crate tests; UNIT=NAME selects some
unit-short: KINDS = plain system
unit-system: KINDS = system
unit-long: KINDS = long
unit unit-short unit-system unit-long: PACKAGES = isync util-linux
unit unit-short unit-system unit-long: packages cluster-program
	$(call say,Crate tests: $(or $(KINDS),all))
	$(if $(filter unit-long,$@),,cd tests/cluster && CGO_ENABLED=0 go test .)
	QUORUMAIL_CLUSTER_BIN=$$($(OUT)/cluster tool versitygw) $(call crate_tests,$(KINDS))

# Histories to simulate, or one of them again (SEED=k). The scheduler takes a seed only in an unstable build of tokio; the
# simulation has a profile of its own, so nothing that is shipped is built that way.
SEEDS ?= 2000
SIM   := RUSTFLAGS="--cfg tokio_unstable" cargo

.PHONY: sim-check
sim-check: ## The simulation's own tests: it repeats, a sample of histories passes, deliberate faults are found
	$(call say,Simulation: its own tests)
	$(SIM) test --profile sim -p quorumail-sim --tests -- --nocapture

.PHONY: sim
sim: $(if $(SEED),,sim-check) ## Simulated clusters under faults: SEEDS=n histories and the deliberate faults, or SEED=k one history again
	$(call say,Simulation)
ifeq ($(SEED),)
	$(SIM) run -q --profile sim -p quorumail-sim --bin simulate -- --seeds $(SEEDS)
	$(SIM) run -q --profile sim -p quorumail-sim --bin simulate -- --seeds $$(($(SEEDS) / 20)) --from 1000000000
	$(SIM) run -q --profile sim -p quorumail-sim --bin simulate -- --seeds $$(($(SEEDS) / 5)) --from 2000000000
else
	$(SIM) run -q --profile sim -p quorumail-sim --bin simulate -- --seed $(SEED)
endif

.PHONY: sim-short
sim-short:
	$(call say,Simulation: a sample)
	$(SIM) test --profile sim -p quorumail-sim --test '*' -- --skip every_deliberate_fault
	$(SIM) run -q --profile sim -p quorumail-sim --bin simulate -- --seeds 100

# End-to-end tests mostly wait, so they run in parallel: those without Kubernetes file by file in E2E_WORKERS processes,
# the others on two clusters (one after the other on a cluster that the user named). PYTEST takes further options; it is
# no failure when they select no test of a part.
SECOND := $(foreach part,upgrade backup backup_identity rebuild volumes certificates certmanager recovery tenants namespaced console onboarding install_page,tests/e2e/test_kubernetes_$(part).py)
UPGRADE := tests/e2e/test_rolling_upgrade.py tests/e2e/test_upgrade_after_fork.py
E2E_JOBS := $(if $(QUORUMAIL_E2E_CONTEXT),1,3)
E2E_WORKERS ?= 4
pytest = $(PYTHON) -m pytest -q -ra --junit-xml=$(OUT)/reports/$@.xml -p no:cacheprovider $(1) $(PYTEST) || $(if $(PYTEST),[ $$? = 5 ],exit $$?)
on_kubernetes = export QUORUMAIL_E2E=kubernetes $(WITH_S3) $(WITH_NODE) $(1); \
	trap '$(OUT)/cluster down' EXIT; $(call pytest,$(2))

.PHONY: e2e
e2e: packages build cluster image-archive ## End-to-end tests: real processes, real clients, real Kubernetes
	$(MAKE) --jobs=$(E2E_JOBS) --output-sync=target e2e-kubernetes-1 e2e-kubernetes-2 e2e-dev-built
	$(MAKE) e2e-upgrade

.PHONY: e2e-dev
e2e-dev: packages build e2e-dev-built ## End-to-end tests without Kubernetes; PYTEST='-k NAME' selects some

# The long tests of webmail are a stage of their own, which evens out the parts of `make test-all`.
WEBMAIL := $(wildcard tests/e2e/test_webmail*.py)
E2E_DEV := e2e-dev-built e2e-dev-short e2e-dev-long e2e-dev-webmail
.PHONY: $(E2E_DEV)
e2e-dev-built: SELECTED = tests/e2e
e2e-dev-short: SELECTED = tests/e2e -m 'not long'
e2e-dev-long: SELECTED = tests/e2e -m long $(WEBMAIL:%=--ignore=%)
e2e-dev-webmail: SELECTED = $(WEBMAIL) -m long
e2e-dev-long e2e-dev-webmail: E2E_WORKERS = 2
e2e-dev-built e2e-dev-long: publishing-tools thunderbird
$(E2E_DEV): EXTRAS = versitygw
$(E2E_DEV): packages cluster axe-core node-tools
	$(call say,End-to-end tests without Kubernetes)
	export QUORUMAIL_E2E=dev $(WITH_S3) $(WITH_NODE); \
	$(call pytest,$(SELECTED) $(UPGRADE:%=--ignore=%) -n $(E2E_WORKERS) --dist loadfile)

.PHONY: screenshots
screenshots: packages build ## Takes the screenshots of the user guides again; the next build embeds them
	$(PYTHON) tests/e2e/screenshots.py

# Built once and cached; before the suite, because the build would starve the tests beside it.
.PHONY: released-programs
released-programs: packages
	$(PYTHON) tests/e2e/release.py

.PHONY: last-release
last-release: packages
	$(PYTHON) tests/e2e/release.py --last

.PHONY: e2e-upgrade
e2e-upgrade: EXTRAS = versitygw
e2e-upgrade: packages cluster
	$(call say,Rolling upgrade from each release)
	export $(WITH_S3); $(call pytest,$(UPGRADE))

.PHONY: e2e-kubernetes-core
e2e-kubernetes-core: EXTRAS = versitygw
e2e-kubernetes-core: packages cluster
	$(call say,Core promises on Kubernetes)
	$(call on_kubernetes,,tests/e2e -m core)

.PHONY: e2e-kubernetes-1
e2e-kubernetes-1: packages cluster
	$(call say,End-to-end tests on Kubernetes)
	$(call on_kubernetes,,tests/e2e $(SECOND:%=--ignore=%))

.PHONY: e2e-kubernetes-2
e2e-kubernetes-2: packages cluster
	$(call say,End-to-end tests on a second Kubernetes)
	$(call on_kubernetes,QUORUMAIL_CLUSTER_NAME=qm2 QUORUMAIL_CLUSTER_NETWORK=10.215,$(SECOND))

# Faults of a run come from its seed; MINUTES are those of faults. CHAOS takes further options (tests/chaos/chaos.py --help).
MINUTES ?= 5
chaos model disaster: EXTRAS = versitygw
CHAOS_RUN = $(WITH_S3) $(PYTHON) tests/chaos/chaos.py --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(CHAOS)

.PHONY: chaos
chaos: packages cluster chaos-check build ## Real processes under faults, every answer accounted for (MINUTES=5 SEED=n)
	$(call say,Chaos: $(MINUTES) minutes of faults)
	$(CHAOS_RUN)

.PHONY: chaos-short
chaos-short: override MINUTES = 1
chaos-short: chaos

.PHONY: chaos-long
chaos-long: ## An hour of chaos, or as long as MINUTES says
	$(MAKE) chaos MINUTES=$(if $(filter command line,$(origin MINUTES)),$(MINUTES),60)

.PHONY: chaos-service
chaos-service: packages build ## Every Ready node serves every user while one node is half dead (FAULTS="'NAME' ...")
	$(call say,Service during faults of one node or link)
	$(PYTHON) tests/chaos/serving.py $(FAULTS)

.PHONY: chaos-check
chaos-check: packages
	$(PYTHON) -m pytest -q -p no:cacheprovider tests/chaos

# MODEL takes further options (tests/model/model.py --help).
.PHONY: model model-short model-long model-check
model: packages cluster model-check build ## All protocols and account changes at once, against a reference model (MINUTES=5 SEED=n)
	$(call say,Model test: $(MINUTES) minutes)
	$(WITH_S3) $(PYTHON) tests/model/model.py --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(MODEL)

model-short: override MINUTES = 1
model-long: MINUTES = 10
model-short model-long: model

model-check: packages
	$(PYTHON) -m pytest -q -p no:cacheprovider tests/model

# DISASTER takes further options (tests/disaster/disaster.py --help).
.PHONY: disaster disaster-short disaster-long disaster-check
disaster: packages cluster disaster-check build ## Chains of rollbacks, takeovers and bucket faults: no loss goes unreported (MINUTES=5 SEED=n)
	$(call say,Disaster test: $(MINUTES) minutes)
	$(WITH_S3) $(PYTHON) tests/disaster/disaster.py --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(DISASTER)

disaster-short: override MINUTES = 1
disaster-long: MINUTES = 10
disaster-short disaster-long: disaster

disaster-check: packages
	$(PYTHON) -m pytest -q -p no:cacheprovider tests/disaster

# The short form is part of `make lint`. ONCALL takes further options (tests/oncall/oncall.py --help).
.PHONY: oncall
oncall: PACKAGES = prometheus
oncall: packages ## A month of office mail and its incidents, replayed through the alert rules (ONCALL='--seed n')
	$(call say,A month on call)
	$(PYTHON) tests/oncall/oncall.py $(ONCALL)

.PHONY: sim-beside
sim-beside:
	chrt --idle 0 $(MAKE) sim SEED=

.PHONY: without-kubernetes
without-kubernetes:
	$(MAKE) e2e-dev-built
	$(MAKE) chaos
	$(MAKE) model
