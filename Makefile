# `make help` prints the comment lines below this one, up to the first empty line.
# Everyday targets:
#   make            the release build, with full optimization: build/release/chronos
#   make run        a quick build, and a local cluster with a guided tour (ONCE=1: stop after the tour)
#   make check      the tests that a change can affect, 300 seeds, and lint of the changed files
#                   (compared with main, or with SINCE=COMMIT); names the parts of the release check to run
#   make test       the tier quick of tests/tiers.txt, within 10 minutes (ONLY='unit.wal tokens')
#   make test-all   the tier ci: adds lint, the generated tests and more system tests (ONLY: any test)
#   make lint       clang-format, clang-tidy, cppcheck, flake8, mypy, shellcheck and ansible-lint (ONLY=tidy)
#   make dist       a fresh, reproducible build of the downloads in build/dist (SIGNING_KEY=FILE: signs
#                   the checksums; ONLY='tar deb rpm sdk symbols sbom'; ARCH=arm64: cross-compiles)
#
# Editing and installing:
#   make format     rewrites the C files with clang-format and the dashboard with Prettier
#   make docs       regenerates the pages in docs/reference and the types of the TypeScript SDK
#   make site       the manual as a site with search, in build/site
#   make packages   installs all packages of packages.txt (ONLY=build: only that group)
#   make install    installs the release build; honours DESTDIR and PREFIX
#   make image      the container image chronos:VERSION, without a registry (ENGINE=docker)
#
# Before a release:
#   make release-check  everything that a release needs, within 240 minutes. It resumes after an
#                   interruption (PARTS='ci faults': only these parts of tests/parts.toml)
#   make release-status  the parts of the release check that have passed on the current commit
#   make test-upgrade  a rolling upgrade under load from the previous release (HOLD=1: with a hold and a way back)
#   make test-package  installs, upgrades and removes the downloads on Debian 11, 12 and 13
#   make test-image builds the image with a private Docker engine, and tests it with Docker and Podman
#   make test-kubernetes  runs the manifests under a real kubelet
#   make test-portable builds and tests on Debian 13, and for arm64 under emulation (ONLY=arm64)
#   make bench      the benchmark (ARGS='--quick'; ARGS=features: each feature against a baseline;
#                   ARGS=steady: a lasting load; ARGS=release: compare with the previous release;
#                   PEERS=1: compare with other systems)
#
# Finding rare faults:
#   make sim        the simulator: build/release/chronos-sim
#   make soak       the simulator with fresh seeds, until it is stopped or for SECONDS=600
#                   (PART=schedules: schedules on real processes while leaders are killed;
#                   PART=cron: generated sequences on a crontab host;
#                   PART=repeats: the tier soak of tests/tiers.txt, once)
#   make races      the system tests with delayed connections and disks (ROUNDS=1; ONLY=tokens)
#   make chaos      real processes under network, disk and clock faults (FULL=1: hours; ONLY=NAME)
#   make fuzz       coverage-guided fuzzing of each target for SECONDS=60 (TARGET=wal)
#   make mutants    plants known bugs one at a time; each must be caught (ONLY=17, ONLY=M12, ONLY=lease)
#   make coverage   line and branch coverage of raft, storage, fsm, scheduler and cron
#   make model      checks the protocol model with spin (FULL=1: larger bounds)
#   make valgrind   the unit tests of the deterministic code under memcheck
#   make limits     the tests of job resource limits, in a virtual machine with cgroup v2
#
# CMake does the work; each preset builds in build/PRESET. Every target except `make`, `make sim`,
# `make format` and `make install` first installs the missing packages that it needs.
# GCC 16, CMake 4.4 and Node.js 26 must be in PATH; tools/toolchain.sh can install them.
# Compiler warnings are errors in `make check` and `make test-all`, or if the first make has WERROR=ON.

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
OLD ?=
ENGINE ?=
ROUNDS ?= 1
PART ?= sim
PARTS ?=
SIGNING_KEY ?=
ARCH =
BUILD = build/release
CROSS = $(filter-out $(shell dpkg --print-architecture 2>/dev/null),$(ARCH))
# The presets treat warnings as errors. A user's build must survive a newer compiler, so make does not.
WERROR ?= OFF
# A new build directory is a quick build (cmake/quick.cmake). The targets that install or measure the program turn it
# into a full build, and no target turns it back.
CONFIGURED = test -f $(BUILD)/build.ninja
# If the toolchain is too old or CMake fails, the whole system may be too old.
CREATE = { tools/toolchain.sh check cc cmake && cmake --preset release -DCHRONOS_WERROR=$(WERROR) -DCHRONOS_QUICK=$(1) || \
	{ tools/packages.sh --check; exit 1; }; }
CONFIGURE = $(CONFIGURED) || $(call CREATE,ON)
IS_QUICK = grep -qix 'CHRONOS_QUICK:BOOL=ON' $(BUILD)/CMakeCache.txt
CONFIGURE_FULL = $(CONFIGURED) || $(call CREATE,OFF) && \
	if $(IS_QUICK); then \
		echo "$(BUILD) is a quick build. Compiling it again with full optimization."; \
		cmake -DCHRONOS_QUICK=OFF $(BUILD) >/dev/null; fi
# `make run` configures the build before the linker for the tests is installed.
FIND_LLD = if command -v ld.lld >/dev/null && grep -qx 'HAVE_LLD:INTERNAL=' $(BUILD)/CMakeCache.txt; then \
	cmake -UHAVE_LLD $(BUILD) >/dev/null; fi
STRICT = cmake --preset release >/dev/null
INSTALL = tools/packages.sh --check && tools/toolchain.sh check && tools/packages.sh build
DIST = tools/python tools/build_dist.py $(if $(SIGNING_KEY),--key '$(SIGNING_KEY)')
TESTS = $(foreach name,$(ONLY),'$(name)')

.PHONY: all help release program sim packages run check test test-all release-check release-status bench mutants soak chaos races fuzz coverage model valgrind limits dist deb test-package test-upgrade test-portable image test-image test-kubernetes docs site format lint install clean
.DEFAULT_GOAL := all

all: release

help:
	@sed -e 1d -e '/^$$/,$$d' -e 's/^#//' Makefile

# Builds only the program. The test runner builds the tests that it runs.
release:
	@$(CONFIGURE_FULL)
	@$(MAKE) --no-print-directory program

program:
	@$(CONFIGURE)
	@cmake --build --preset release --target chronos

sim: program
	@cmake --build --preset release --target chronos-sim

packages:
	@tools/packages.sh $(ONLY)

run:
	@$(INSTALL)
	@$(MAKE) --no-print-directory program
	@! $(IS_QUICK) || echo "$(BUILD)/chronos is a quick build, and slower than a release. Run make before you copy or measure it."
	@ONCE='$(ONCE)' tools/tour.sh $(BUILD)/chronos

check:
	@$(INSTALL) test test-all lint
	@$(CONFIGURE) && $(STRICT)
	@tools/check.py $(SINCE)

test:
	@$(INSTALL) test
	@$(CONFIGURE)
	@$(FIND_LLD)
	@tools/run_tests.py quick $(TESTS)

test-all:
	@$(INSTALL) test test-all dist lint
	@$(CONFIGURE) && $(STRICT)
	@tools/run_tests.py ci $(TESTS)

release-check:
	@$(INSTALL)
	@groups=$$(tools/release_check.py packages $(PARTS)) && tools/packages.sh $$groups
	@$(CONFIGURE_FULL) && $(STRICT)
	@$(if $(ONLY),tools/run_tests.py release $(TESTS),tools/release_check.py run $(PARTS))

release-status:
	@$(INSTALL)
	@tools/release_check.py status $(PARTS)

bench:
	@$(INSTALL) test
	@$(MAKE) --no-print-directory release
	@OLD='$(OLD)' $(if $(PEERS),tools/peers.py,tools/bench.sh) $(BUILD)/chronos $(ARGS)

mutants:
	@$(INSTALL) test
	@tools/mutate.sh --jobs $(JOBS) $(foreach name,$(ONLY),--only '$(name)')

soak:
ifeq ($(PART),repeats)
	@$(INSTALL)
	@groups=$$(tools/release_check.py packages) && tools/packages.sh $$groups
	@$(CONFIGURE_FULL) && $(STRICT)
	@tools/run_tests.py soak $(TESTS)
else
	@$(INSTALL) test
	@$(MAKE) --no-print-directory sim
	@SECONDS_MAX='$(SECONDS)' tools/soak.sh $(BUILD)/chronos-sim '$(PART)'
endif

chaos:
	@$(INSTALL) test test-all
	@$(MAKE) --no-print-directory sim
	@tools/chaos.sh $(BUILD)/chronos $(if $(FULL),--full) $(if $(ONLY),--only '$(ONLY)')

races:
	@$(INSTALL) test test-all
	@$(CONFIGURE)
	@cmake --build --preset release
	@tools/races.sh $(BUILD)/chronos $(ROUNDS) $(ONLY)

fuzz:
	@$(INSTALL) test fuzz
	@JOBS=$(JOBS) tools/fuzz.sh $(or $(SECONDS),60) $(TARGET)

coverage:
	@$(INSTALL) test test-all
	@tools/coverage.sh

model:
	@$(INSTALL) test-all
	@model/run.sh $(if $(FULL),--full)

valgrind:
	@$(INSTALL) valgrind
	@tools/valgrind.sh

limits:
	@$(INSTALL) limits
	@$(CONFIGURE)
	@cmake --build --preset release --target chronos test_worker_limits
	@tools/vm.sh $(BUILD)/tests/test_worker_limits

dist:
	@$(INSTALL) dist $(if $(CROSS),arm64)
ifeq ($(CROSS),)
	@$(DIST) $(ONLY)
else ifeq ($(CROSS),arm64)
	@sysroot=$$(tools/sysroot.sh) && CHRONOS_SYSROOT=$$sysroot $(DIST) --preset arm64 $(ONLY)
else
	@echo "ARCH=$(ARCH) cannot be built on this machine. Omit ARCH, or use ARCH=arm64." >&2; exit 2
endif

deb:
	@$(MAKE) --no-print-directory dist ONLY=deb

test-package:
	@$(INSTALL) test test-all dist site release-check
	@tools/run_tests.py release package

test-upgrade:
	@$(INSTALL) test
	@$(MAKE) --no-print-directory program
	@tests/upgrade/test_upgrade.py $(BUILD)/chronos "$(or $(OLD),$$(tools/previous_release.sh))"

test-portable:
	@$(INSTALL) test dist arm64 portable
	@tools/run_tests.py all portable$(if $(ONLY),.$(ONLY))

image:
	@tools/packages.sh image
	@ENGINE='$(ENGINE)' tools/image.sh

test-image test-kubernetes: export CONTAINERS_CONF ?= $(CURDIR)/tests/image/containers.conf

test-image:
	@$(INSTALL) test test-all image test-image
	@$(CONFIGURE)
	@tools/run_tests.py release image.docker image.proxy image.podman image.rootless image.jobs

test-kubernetes: image
	@$(INSTALL) test test-all test-kubernetes
	@tests/image/test_kubelet.sh
	@$(MAKE) --no-print-directory program
	@tests/image/test_kube_login.sh $(BUILD)/chronos

docs:
	@$(INSTALL)
	@$(MAKE) --no-print-directory program
	@cmake --build --preset release --target print_tables
	@tools/generate/reference.py $(BUILD)

site:
	@tools/packages.sh site
	@tools/python tools/manual_site.py build/site

format:
	@tools/lint.sh format
	@web/packages.sh all && npm --prefix web run --silent format

lint:
	@$(INSTALL) test lint
	@tools/run_tests.py lint $(TESTS)

install: release
	DESTDIR='$(DESTDIR)' cmake --install $(BUILD) --prefix '$(PREFIX)'

clean:
	rm -rf build
