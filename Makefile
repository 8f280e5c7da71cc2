# The user's words. CMake does the work; each preset builds in build/PRESET.
#
#   make            the release build: build/release/chronos
#   make run        a local cluster with a guided tour (ONCE=1: only the tour)
#   make check      the quick answer to a small change: tests it can touch, 300 seeds, lint of its files
#                   (SINCE=COMMIT; else what differs from main)
#   make test       everything that must hold; ends with "N passed, N failed"
#   make sim        the simulator: build/release/chronos-sim
#   make bench      the benchmark (ARGS='--quick'; PEERS=1: beside etcd and RabbitMQ, which it installs)
#   make mutants    known bugs, one at a time: each must be caught (ONLY=17, ONLY=M12, ONLY=lease)
#   make soak       the simulator with fresh seeds (SECONDS=600; else without end); keeps what fails
#                   (PART=schedules: schedules on real processes, leaders killed)
#   make chaos      real processes under faults of network, disks, clocks (FULL=1: hours; ONLY=NAME)
#   make races      the system tests with late connections and disks (ROUNDS=1; ONLY=tokens)
#   make fuzz       each fuzz target for SECONDS=60 (TARGET=wal)
#   make coverage   lines and branches that the tests reach of raft, storage, fsm and sched
#   make model      the models of the protocol, searched by spin (FULL=1: larger bounds)
#   make valgrind   the unit tests of the pure folders under memcheck
#   make limits     tests of the limits of jobs, in a small virtual machine that has control groups
#   make deb        the Debian package of the release build: build/chronos_VERSION_ARCH.deb
#   make test-package  installs, upgrades, removes and purges it on a Debian 12 that boots (minutes)
#   make format     clang-format over the sources
#   make lint       formatting, clang-tidy, cppcheck
#   make install    DESTDIR and PREFIX are honoured

PREFIX ?= /usr/local
DESTDIR ?=
SECONDS ?=
ONLY ?=
SINCE ?=
TARGET ?=
FULL ?=
JOBS ?= $(shell nproc)
ARGS ?=
PEERS ?=
ROUNDS ?= 1
PART ?= sim
BUILD = build/release

.PHONY: all release sim packages run check test bench mutants soak chaos races fuzz coverage model valgrind limits deb test-package format lint install clean
.DEFAULT_GOAL := all

all: release

# Configure once, then let ninja decide; the result is quiet when nothing changed. Only the program:
# who tests builds the tests.
release:
	@test -f $(BUILD)/build.ninja || cmake --preset release
	@cmake --build --preset release --target chronos

sim: release
	@cmake --build --preset release --target chronos-sim

packages:
	@tools/packages.sh

run: packages
	@$(MAKE) --no-print-directory release
	@ONCE='$(ONCE)' tools/tour.sh $(BUILD)/chronos

check: packages
	@tools/check.py $(SINCE)

test: packages
	@tools/test.sh

bench: packages
	@$(MAKE) --no-print-directory release
	@$(if $(PEERS),tools/peers.py $(BUILD)/chronos,$(BUILD)/chronos bench) $(ARGS)

mutants: packages
	@tools/mutate.sh --jobs $(JOBS) $(foreach name,$(ONLY),--only '$(name)')

soak: packages
	@$(MAKE) --no-print-directory sim
	@SECONDS_MAX='$(SECONDS)' tools/soak.sh $(BUILD)/chronos-sim '$(PART)'

chaos: packages
	@$(MAKE) --no-print-directory sim
	@tools/chaos.sh $(BUILD)/chronos $(if $(FULL),--full) $(if $(ONLY),--only '$(ONLY)')

races: packages
	@test -f $(BUILD)/build.ninja || cmake --preset release
	@cmake --build --preset release
	@tools/races.sh $(BUILD)/chronos $(ROUNDS) $(ONLY)

fuzz: packages
	@JOBS=$(JOBS) tools/fuzz.sh $(or $(SECONDS),60) $(TARGET)

coverage: packages
	@tools/coverage.sh

model: packages
	@model/run.sh $(if $(FULL),--full)

valgrind: packages
	@tools/valgrind.sh

limits: packages
	@test -f $(BUILD)/build.ninja || cmake --preset release
	@cmake --build --preset release --target chronos test_worker_limits
	@tools/vm.sh $(BUILD)/tests/test_worker_limits

deb: packages
	@$(MAKE) --no-print-directory release
	@tools/deb.sh $(BUILD)

test-package: deb
	@tools/test_package.sh $(BUILD)

format:
	@tools/lint.sh format

lint: packages
	@tools/lint.sh all

install: release
	DESTDIR='$(DESTDIR)' cmake --install $(BUILD) --prefix '$(PREFIX)'

clean:
	rm -rf build
