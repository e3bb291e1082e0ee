# Fuzzing; included by the Makefile.

# Coverage instrumentation for libFuzzer, on stable Rust. Naming the target keeps it out of build scripts.
FUZZ_FLAGS   := --cfg fuzzing -Cpasses=sancov-module $(addprefix -Cllvm-args=-sanitizer-coverage-,level=4 inline-8bit-counters pc-table trace-compares)
FUZZ_HOST     = $(shell rustc --print host-tuple)
FUZZ_TARGETS ?= smtp imap mime address milter report sieve
# mail-parser has debug assertions that malformed MIME reaches; a release build handles that input.
FUZZ_CONFIG  := --config profile.dev.package.mail-parser.debug-assertions=false

.PHONY: fuzz
fuzz: ## Fuzzes each parser for MINUTES=5; FUZZ_TARGETS selects some
	tests/packages.sh g++
	RUSTFLAGS='$(FUZZ_FLAGS)' cargo build $(FUZZ_CONFIG) --target $(FUZZ_HOST) -p quorumail-fuzz --features libfuzzer
	for target in $(FUZZ_TARGETS); do \
	  mkdir -p $(OUT)/fuzz/$$target; \
	  FUZZ_TARGET=$$target $(CARGO_TARGET_DIR)/$(FUZZ_HOST)/debug/fuzz -max_total_time=$$((60 * $(MINUTES))) \
	    -timeout=10 -verbosity=0 -print_final_stats=1 -artifact_prefix=$(OUT)/fuzz/$$target- \
	    $(OUT)/fuzz/$$target tests/fuzz/seeds/$$target; \
	done
