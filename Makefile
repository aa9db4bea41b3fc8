# Everything a person or a machine runs here. Each target does its own set-up; a second run starts at once.
# PYTHON=... chooses the interpreter (3.15 or newer), PYTEST_ARGS=... goes to pytest as it is.

NEW_ENOUGH := import sys; raise SystemExit(sys.version_info < (3, 15))
PYTHON ?= $(shell for python in python3.15 python3; do \
	"$$python" -c '$(NEW_ENOUGH)' 2>/dev/null && echo "$$python" && exit; done; echo python3.15)
RUN := .venv/bin/python
PYTEST_ARGS ?=
BASE :=
MINUTES :=
SEED :=
CASES :=
SUITE = $(RUN) -m tools.run_tests $@ -- $(PYTEST_ARGS)

.DEFAULT_GOAL := help
.PHONY: help environment demo docs check test test-integration test-extended test-recovery test-endurance test-kubernetes test-cluster image etcd-suite peers peers-kubernetes lint format labs soak fuzz bench bench-large version release test-release lock clean

help: ## say what there is
	@echo "backstay: make TARGET, where TARGET is one of"
	@sed -n 's/^\([a-z-]*\):[^#]*## \(.*\)/  \1\t\2/p' Makefile | expand -t 20

environment: ## the virtual environment .venv with the locked dependencies
	@$(PYTHON) tools/setup_environment.py

demo: ## `backstay demo` without an installation: backups, a deleted namespace, and the way back
	@$(PYTHON) tools/setup_environment.py --directory .venv-demo --lock requirements/base.lock --only-dependencies
	@PYTHONPATH="$(CURDIR)/src" .venv-demo/bin/python -m backstay demo --no-console
	@command -v backstay >/dev/null || echo "These commands need an installation first: pipx install . --python python3.15"

docs: ## the manual as a site with a search, in build/site; a broken link fails it
	@$(PYTHON) tools/setup_environment.py --directory .venv-docs --lock requirements/docs.lock --only-dependencies
	@NO_MKDOCS_2_WARNING=1 .venv-docs/bin/mkdocs build
	@echo "docs: to read and search the site, run $(PYTHON) -m http.server --bind 127.0.0.1 --directory build/site"

check: environment ## lint, types and the unit tests of what changed since main (or BASE=COMMIT); about a minute
	@BASE="$(BASE)" $(RUN) -m tools.run_tests check -- $(PYTEST_ARGS)

test: environment ## the fast tests, and the main journeys on real etcd (PYTEST_ARGS='-k name' chooses)
	@$(SUITE)

test-integration: environment ## the slow tests: real etcd and storage servers, crashes, faults, the manual, and every release's formats
	@$(SUITE)

test-extended: environment ## the tests of those two suites that are too expensive for CI
	@$(SUITE)

test-recovery: environment ## every written scenario of hosts, pods and repairs, with its interruptions
	@$(SUITE)

soak: environment ## generated cases and older releases of etcd, in a random order, for MINUTES=30, or CASES=1-500; SEED=N repeats a run
	@MINUTES="$(MINUTES)" SEED="$(SEED)" CASES="$(CASES)" $(SUITE)

test-endurance: environment ## 400 days of backups, and an hour each of the archive and the store: some hours
	@$(SUITE)

peers: environment ## real etcd releases for the tests, into a cache outside the tree
	@$(RUN) -m tools.peers.install

etcd-suite: peers ## etcd's own end-to-end tests with the real etcd and with backstay serve, into docs/compatibility-tests.md
	@$(RUN) -m tools.etcd_suite --write

peers-kubernetes: environment ## three releases of Kubernetes' API server, controllers and kubectl from conda-forge, and a provisioner, into the same cache
	@$(RUN) -m tools.peers.install kubernetes-1.22 kubernetes-1.30 kubernetes-1.34 provisioner

test-kubernetes: peers-kubernetes ## restore and recover under real API servers; Kubernetes on backstay serve
	@$(SUITE)

test-cluster: peers ## backups and recoveries on a real kubeadm cluster, in virtual machines; needs root, apt and micromamba
	@$(RUN) -m tools.cluster
	@$(SUITE)

lint: environment ## everything that reads the code without running it
	@$(RUN) -m tools.run_tests lint

format: environment ## let ruff and rustfmt put the code into its form
	@.venv/bin/ruff check --quiet --fix-only .
	@.venv/bin/ruff format .
	@if command -v cargo-fmt >/dev/null; then cd native && cargo fmt; fi

labs: environment ## every lab, solved with etcd's tools and with backstay, and every known wrong turn
	@$(SUITE)

fuzz: ## clients and files that say anything at all, against the Rust extension: FUZZ_SECONDS=600 of each; needs cargo
	@cd native && FUZZ_SECONDS=$${FUZZ_SECONDS:-600} cargo test --release --locked --no-default-features fuzz -- --nocapture

bench: peers ## measure, side by side with etcd's own tools
	@$(RUN) -m bench.outage
	@$(RUN) -m bench.backups
	@$(RUN) -m bench.nightly
	@$(RUN) -m bench.three_members
	@$(RUN) -m bench.kubernetes_repository
	@$(RUN) -m bench.files
	@$(RUN) -m bench.doctor
	@$(RUN) -m bench.server
	@$(RUN) -m bench.pages
	@$(RUN) -m bench.repository
	@$(RUN) -m bench.everyday

bench-large: peers ## the same of a store of 8 GiB, beside etcd's own tools: 60 GiB of disk, an hour
	@$(RUN) -m bench.files --sizes 8GiB --runs 1
	@$(RUN) -m bench.backups --sizes 8GiB --runs 1

image: environment ## an OCI image layout in build/image, without a container engine (IMAGE_ARGS='--root DIR': only the files)
	@$(RUN) -m tools.image $(IMAGE_ARGS)

version: environment ## name the next version: VERSION=0.3.0; for a fork also DOWNLOADS=https://.../{version} IMAGE=... MANUAL=https://...
	@$(RUN) -m tools.release.names "$(VERSION)" --downloads "$(DOWNLOADS)" --image "$(IMAGE)" --manual "$(MANUAL)"

release: environment ## every file of VERSION=0.3.0 from this commit, into build/release; KEY=FILE signs; needs micromamba and apt
	@$(RUN) -m tools.release "$(VERSION)" --downloads "$(DOWNLOADS)" --image "$(IMAGE)" --manual "$(MANUAL)" --key "$(KEY)"

test-release: environment ## install the packages of build/release on a bare host, then save, verify and restore there; needs root
	@$(SUITE)

lock: environment ## requirements/*.lock from pyproject.toml
	@$(RUN) -m tools.lock_dependencies

clean: ## remove what make has made here (the cache of peers stays)
	@rm -rf .venv .venv-demo .venv-docs .venv*.lock build .pytest_cache .mypy_cache .ruff_cache .import_linter_cache .hypothesis
	@find src tests tools -name __pycache__ -type d -prune -exec rm -rf {} +
