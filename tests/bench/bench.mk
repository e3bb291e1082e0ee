# The benchmarks; included by the Makefile. docs/benchmarks.md has their results.

.PHONY: bench
bench: bench-packages ## Over an hour of benchmarks: mail beside Postfix and Dovecot, backups beside restic, the operator
	$(MAKE) build PROFILE=release
	$(BENCH) $(PYTHON) tests/bench/throughput.py
	$(BENCH) $(PYTHON) tests/bench/bench.py
	$(BENCH) $(PYTHON) tests/bench/imap.py
	$(BENCH) $(PYTHON) tests/bench/search.py --messages 10000
	$(BENCH) $(PYTHON) tests/bench/workday.py --partitions 16 256
	$(BENCH) $(PYTHON) tests/bench/aged.py --messages 30000 300000 --minutes 2
	$(BENCH) $(PYTHON) tests/bench/zones.py
	$(BENCH) $(PYTHON) tests/bench/office.py
	$(BENCH) $(PYTHON) tests/bench/filtered.py
	$(BENCH) $(PYTHON) tests/bench/plan.py
	$(BENCH) $(PYTHON) tests/bench/signed.py
	$(BENCH) $(PYTHON) tests/bench/silent_hosts.py
	$(BENCH) $(PYTHON) tests/bench/mailing.py
	$(BENCH) $(PYTHON) tests/bench/large.py
	$(BENCH) $(PYTHON) tests/bench/webmail.py
	$(BENCH) $(PYTHON) tests/bench/budget.py
	$(BENCH) $(PYTHON) tests/bench/scale.py
	$(BENCH) $(PYTHON) tests/bench/move.py
	$(BENCH) $(PYTHON) tests/bench/returning.py
	$(BENCH) $(PYTHON) tests/chaos/serving.py
	$(BENCH) $(PYTHON) tests/bench/migration.py
	$(BENCH) $(PYTHON) tests/bench/migration.py --alone --mailboxes 1 --messages 500000 --size 100
	$(BENCH) $(PYTHON) tests/bench/backup.py --elsewhere /dev/shm
	$(MAKE) cluster image-archive PROFILE=release
	$(WITH_S3) $(BENCH) $(PYTHON) tests/bench/recovery.py
	$(ON_CLUSTER) $(BENCH) $(PYTHON) tests/bench/kubernetes_scale.py --counts 100,1000,10000 --credentials hash --with-finalizers || status=$$?; \
	$(BENCH) $(PYTHON) tests/bench/kubernetes_scale.py --counts 10000 --credentials hash --unrelated 10000 --applied-first --passwords 3 || status=$$?; \
	$(BENCH) $(PYTHON) tests/bench/kubernetes_node_loss.py --losses 4 || status=$$?; \
	QUORUMAIL_E2E=kubernetes $(BENCH) $(PYTHON) -m pytest -q -s -p no:cacheprovider tests/e2e/test_kubernetes.py -k to_another_image || status=$$?; \
	$(OUT)/cluster down; exit $$status

BENCH := QUORUMAIL_BIN=$(CARGO_TARGET_DIR)/release
ON_CLUSTER = status=0; export QUORUMAIL_CLUSTER_BIN=$$($(OUT)/cluster bin);

.PHONY: bench-all
bench-all: bench ## Every figure of docs/benchmarks.md: more than five hours, 40 GiB of disk, nothing else running
	$(BENCH) $(PYTHON) tests/bench/failover.py --kills 50 --freezes 20 --handovers 20
	$(BENCH) $(PYTHON) tests/bench/side_by_side.py
	$(BENCH) $(PYTHON) tests/bench/throughput.py --quick --system-calls
	$(BENCH) $(PYTHON) tests/bench/workday.py --nodes 7 --partitions 16 256
	$(BENCH) $(PYTHON) tests/bench/workday.py --minutes 120 --peer-minutes 2
	$(BENCH) $(PYTHON) tests/bench/workday.py --system-curves --cold-logins
	$(BENCH) $(PYTHON) tests/bench/aged.py
	$(BENCH) $(PYTHON) tests/bench/imap.py --alone --messages 10000 100000
	$(BENCH) $(PYTHON) tests/bench/search.py
	$(BENCH) $(PYTHON) tests/bench/idle.py
	$(BENCH) $(PYTHON) tests/bench/sweep.py
	$(BENCH) $(PYTHON) tests/bench/writes.py
	$(BENCH) $(PYTHON) tests/bench/memory.py
	$(BENCH) $(PYTHON) tests/bench/restart.py
	$(ON_CLUSTER) $(BENCH) $(PYTHON) tests/bench/backup.py --copies-only --s3 || status=$$?; \
	$(BENCH) $(PYTHON) tests/bench/kubernetes_scale.py --unrelated 10000 || status=$$?; \
	$(BENCH) $(PYTHON) tests/bench/kubernetes_scale.py --counts 5000,50000 --credentials hash --with-finalizers || status=$$?; \
	$(BENCH) $(PYTHON) tests/bench/kubernetes_node_loss.py || status=$$?; \
	$(OUT)/cluster down; exit $$status

.PHONY: bench-packages
bench-packages: packages
	@tests/packages.sh postfix dovecot-core dovecot-imapd dovecot-lmtpd dovecot-fts-xapian restic clamav-milter openssl linux-perf
