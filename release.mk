# Packaging and release checks; included by the Makefile. The version is that of the workspace in Cargo.toml.
VERSION        = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
DIST           = $(OUT)/dist
DIST_BIN      ?= $(CARGO_TARGET_DIR)/dist
DIST_NAME      = quorumail-$(VERSION)-$(shell rustc --print host-tuple)
DIST_ROOT      = $(OUT)/dist-root/$(DIST_NAME)
# It must know the rustdoc JSON format of the installed Rust.
SEMVER_VERSION = 0.52.0
SEMVER         = $(TOOLS)/cargo-semver-checks-$(SEMVER_VERSION)/bin/cargo-semver-checks

# Only the mailnode gains enough from the `dist` profile to justify its build time.
.PHONY: dist
dist: ## The files of a release in out/dist: programs, image, bill of materials, chart, manifests and checksums
	tests/packages.sh $(DEMO_PACKAGES) jq
	$(MAKE) lint-version cluster EXTRAS=none
	cargo build --profile dist --locked -p quorumail-server
	cargo build --release --locked -p quorumail-operator
	install -t $(CARGO_TARGET_DIR)/dist $(addprefix $(CARGO_TARGET_DIR)/release/,operator quorumail)
	$(MAKE) dist-package

# Packages the programs in DIST_BIN without building anything.
.PHONY: dist-package
dist-package: $(SYFT)
	$(call say,Packaging $(VERSION))
	@test "$$($(DIST_BIN)/quorumail --version)" = "quorumail $(VERSION)" || \
	  { echo "$(DIST_BIN) does not hold the programs of $(VERSION); run make dist" >&2; exit 1; }
	rm -rf $(DIST) $(OUT)/dist-root && mkdir -p $(DIST) $(DIST_ROOT)/bin
	install --strip -t $(DIST_ROOT)/bin $(addprefix $(DIST_BIN)/,mailnode operator quorumail)
	install -m 644 -t $(DIST_ROOT) LICENSE README.md CHANGELOG.md SECURITY.md
	tar -czf $(DIST)/$(DIST_NAME).tar.gz --sort=name --owner=0 --group=0 -C $(OUT)/dist-root $(DIST_NAME)
	$(OUT)/cluster image --name quorumail/quorumail:$(VERSION) --containerfile Containerfile.prebuilt \
	  --context $(DIST_ROOT) --out $(DIST)/$(DIST_NAME)-image.tar
	$(MAKE) dist-bom
	$$($(OUT)/cluster bin)/helm package charts/quorumail --destination $(DIST)
	cp manifests/quorumail.yaml $(DIST)/quorumail-$(VERSION).yaml
	rm -r $(OUT)/dist-root
	cd $(DIST) && sha256sum quorumail-* | tee SHA256SUMS

# The image's Debian packages, the webmail's libraries, and those crates of Cargo.lock that the programs are built from.
.PHONY: dist-bom
dist-bom: SCANNED = $(OUT)/dist-root/scanned
dist-bom:
	cp -a "$$($(OUT)/cluster base-image)" $(SCANNED)
	jq 'del(.packages[] | select(.optional))' mailnode/api/webmail/package-lock.json >$(SCANNED)/package-lock.json
	cargo tree --locked --edges normal --prefix none -p quorumail-server -p quorumail-operator | \
	  awk 'NR == FNR { used[$$1 " " $$2]; next } /^#/ || ($$2 " v" $$4) in used' \
	    - RS= ORS='\n\n' FS='"' Cargo.lock >$(SCANNED)/Cargo.lock
	SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none $(SYFT) scan --quiet dir:$(SCANNED) \
	  --base-path $(SCANNED) --source-name $(DIST_NAME) --source-version $(VERSION) \
	  --output cyclonedx-json=$(DIST)/$(DIST_NAME).cdx.json

.PHONY: version
version: python-tools ## Copies the version from Cargo.toml to Cargo.lock, the chart, the manifests and the docs
	cargo update --workspace
	$(PYTHON) tests/lint/version.py --write

.PHONY: lint-version
lint-version: python-tools
	$(PYTHON) tests/lint/version.py $(if $(RELEASE_TAG),--tag "$$RELEASE_TAG")

.PHONY: api-check
api-check: python-tools semver-checks ## Fails if a public Rust item of the last release is gone or has changed incompatibly
	$(call say,Public Rust API)
	SEMVER_CHECKS=$(SEMVER) $(PYTHON) -m pytest -q -p no:cacheprovider tests/api
	SEMVER_CHECKS=$(SEMVER) $(PYTHON) tests/api/api_check.py

# conda-forge has no build of it.
.PHONY: semver-checks
semver-checks: $(SEMVER)
$(SEMVER):
	$(call say,Installing cargo-semver-checks (once))
	$(CARGO_INSTALL) cargo-semver-checks --version $(SEMVER_VERSION) --root $(dir $(@D))

.PHONY: advisories
advisories: $(DENY) ## Checks the dependencies against the RustSec database; needs the network
	@timeout 120 $(DENY) fetch db || \
	  { echo "advisories: NOT CHECKED: cannot fetch the advisory database; check the network and retry" >&2; exit 1; }
	$(DENY) --locked check advisories
