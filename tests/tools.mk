# What `make ci` and the other targets for root install; included by the Makefile. `make test` needs none of it.
TOOLS  := $(HOME)/.cache/quorumail/tools
DENY   := $(TOOLS)/bin/cargo-deny
COSIGN := $(TOOLS)/bin/cosign
SYFT   := $(TOOLS)/bin/syft
# A target that runs these needs `python-tools`, or `packages`, which includes it.
PYTHON := $(TOOLS)/python/bin/python
RUFF   := $(TOOLS)/python/bin/ruff

# Test tools to build besides the cluster: all, none, or some of certmanager,flux,prometheusoperator,versitygw.
EXTRAS ?= all
.PHONY: cluster
cluster: cluster-program ## The program that runs the local Kubernetes, and the parts it runs
	$(call say,Building the local Kubernetes (once))
	$(OUT)/cluster build --extras=$(EXTRAS)

.PHONY: cluster-program
cluster-program:
	@$(NEEDS) go
	@mkdir -p $(OUT)
	cd tests/cluster && CGO_ENABLED=0 go build -o $(OUT)/cluster .

DEMO_PACKAGES := binutils iproute2 iptables util-linux gcc libc6-dev
PACKAGES := $(DEMO_PACKAGES) swaks \
            libnet-ssleay-perl isync postfix dovecot-imapd prometheus lua5.1 libfaketime e2fsprogs xfsprogs shellcheck curl haproxy \
            rspamd clamav-daemon spamd opendkim opendkim-tools nsd unbound ldnsutils \
            chromium chromium-driver fonts-liberation openssl zbar-tools \
            dovecot-sieve offlineimap3 roundcube-core roundcube-sqlite3 roundcube-plugins php-cli \
            dovecot-lmtpd dovecot-managesieved slapd ldap-utils samba samba-ad-provision samba-dsdb-modules \
            samba-vfs-modules winbind poppler-utils git
LINT_PACKAGES := shellcheck prometheus
.PHONY: packages
packages: python-tools
	@tests/packages.sh $(PACKAGES)

.PHONY: tools
tools: cluster axe-core node-tools python-tools $(DENY)

.PHONY: axe-core
axe-core:
	@tests/axe-core.sh >/dev/null

.PHONY: node-tools
node-tools:
	@tests/node-tools.sh >/dev/null

.PHONY: python-tools
python-tools:
	@tests/python-tools.sh >/dev/null

# Compiling a tool takes minutes, so conda-forge's build is used where micromamba is installed.
# Arguments: its version on conda-forge, and the command that builds it otherwise.
define install_tool
$(call say,Installing $(@F) (once))
mkdir -p $(@D)
{ command -v micromamba >/dev/null && \
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix $(TOOLS)/$(@F) $(@F)=$(1) && \
  ln -sf ../$(@F)/bin/$(@F) $@; } || $(2)
endef
# Optimising a tool would take longer than many runs save.
CARGO_INSTALL      = env -u CARGO_TARGET_DIR cargo install --locked --config profile.release.opt-level=0 \
	--config 'profile.release.lto="off"' --config profile.release.codegen-units=16
install_cargo_tool = $(call install_tool,$(1),$(CARGO_INSTALL) $(@F) --version $(2) --root $(TOOLS))
install_go_tool    = $(call install_tool,$(1),CGO_ENABLED=0 GOBIN=$(@D) go install $(2))

$(DENY):
	$(call install_cargo_tool,0.19.0,0.20.2)

$(COSIGN):
	$(call install_go_tool,3.0.4,github.com/sigstore/cosign/v3/cmd/cosign@v3.1.1)

$(SYFT):
	$(call install_go_tool,1.44.0,github.com/anchore/syft/cmd/syft@v1.57.2)

.PHONY: publishing-tools
publishing-tools: $(COSIGN) $(SYFT)
	@tests/packages.sh docker-registry jq

# Only the long tests use it, so it is not in PACKAGES.
.PHONY: thunderbird
thunderbird:
	@tests/packages.sh thunderbird
