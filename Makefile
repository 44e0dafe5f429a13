# Two commands do everything: `make demo` and `make test`. Both make what they need in .venv.
VENV := .venv
BIN := $(VENV)/bin
PYTHON ?= python3
# uv resolves in seconds what takes pip minutes; where it finds no index, as behind a mirror that only pip knows, pip does it.
project = -c deploy/versions.txt -e ".$(if $(EXTRAS),[$(EXTRAS)])"
install = $(BIN)/uv pip install --quiet --python $(BIN)/python $(if $(BYTECODE),--compile-bytecode) $(project) || \
	$(BIN)/python -m pip install --quiet --disable-pip-version-check $(if $(BYTECODE),--compile,--no-compile) $(project)

OGIVE_DATA ?= ../shared/data
# The extra that brings CuPy: cuda12 needs a driver from 525 on, cuda13 one from 580 on.
CUDA ?= cuda12

# Bytecode is written by the first process that needs it: else each begins by compiling 1600 files. The installers would
# compile all 24,000; they do so only in the small environment of the demo.
unexport PYTHONDONTWRITEBYTECODE

# Of JupyterHub; a program of Node.js, which comes with the Python packages.
PROXY := .hub/node_modules/.bin/configurable-http-proxy
# Microsoft's emulator of Azure's storage, for tests; likewise.
AZURITE := .hub/azurite/node_modules/.bin/azurite-blob
# Programs that read what ogive writes, in environments of their own.
READERS := .readers
PYENV_ROOT ?= $(HOME)/.pyenv
npm = PATH="$(CURDIR)/$(BIN):$$PATH" npm install --no-audit --no-fund --loglevel error

# The parts of the suite. A name stands for a folder of tests and for the doctests of the package of that name.
folders = $(wildcard $(addprefix tests/,$(1)) $(addprefix src/ogive/,$(1)))
SCIENCE := $(call folders,kernels track clean invert products areas validate elevation structure radar testing)
IO := $(call folders,scenes cube formats core store catalog faults)
APPS := $(call folders,run view explore learn cli _compat *.py)
RELEASE := $(call folders,project cluster support golden)
# Files that `make quick` leaves out: they cannot be imported without PyTorch, Voila, moto or the packages of a hub.
NOT_QUICK := tests/kernels/test_flow_net.py tests/kernels/test_raft.py tests/learn/test_finetune.py \
	tests/learn/test_front_training.py tests/project/test_reference.py \
	tests/cluster/test_gateway.py tests/cluster/test_gateway_s3.py tests/project/test_deploy.py tests/project/test_hub.py \
	src/ogive/kernels/_networks/layers.py src/ogive/kernels/_networks/torch_net.py src/ogive/explore/_app/voila.py \
	$(patsubst %,src/ogive/learn/%.py,_optimiser card files finetune fronts judge losses progress raft raft_files train)
# A test that hangs ends the run, and is named in its last lines.
TEST_TIMEOUT_S = $(if $(OGIVE_LONG),7500,900)
pytest = $(BIN)/python -m pytest -n 3 --dist loadfile --no-loadscope-reorder --max-worker-restart 0 \
	-o faulthandler_timeout=$(TEST_TIMEOUT_S) -o faulthandler_exit_on_timeout=true

.PHONY: data data-check test-science test-io test-apps test-release torch wheel bench-first-run
.PHONY: demo yahtse hub proxy azurite lock readers test long bytecode suite compiled quick check style types versions docs reference fix clean bench bench-series bench-pairs bench-glacier bench-narrow bench-maps bench-pace bench-large bench-region bench-elevation bench-structure bench-errors gpu chaos memory scale windows

# One environment grows with the targets that are run; a stamp file for each set of extras records what it has.
# The versions are those that CI has tested, in deploy/versions.txt: those of the image, too.
$(VENV)/.installed: EXTRAS := test,docs,interop
$(VENV)/.quick: EXTRAS := quick
$(VENV)/.science: EXTRAS := test-science,interop
$(VENV)/.io: EXTRAS := test-io
$(VENV)/.apps: EXTRAS := test-apps
$(VENV)/.demo: EXTRAS :=
$(VENV)/.demo: BYTECODE := yes
$(addprefix $(VENV)/,.installed .quick .science .io .apps .demo): pyproject.toml deploy/versions.txt
	$(BIN)/python -m pip --version >/dev/null 2>&1 || $(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check uv
	$(install)
	touch $@

# What PyTorch, Azurite and compiling wait for. The parts of the suite pass their own stamp.
STAMP := $(VENV)/.installed

torch: $(VENV)/.torch

# PyTorch, for tests of training only: large where the index has no build for the CPU alone, which pip prefers if it has.
$(VENV)/.torch: $(STAMP)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile -c deploy/versions.txt "torch==2.13.0"
	touch $@

# The environment of the tests serves the demo too.
demo: $(or $(wildcard $(VENV)/.installed),$(VENV)/.demo)  ## a full run on a synthetic glacier: takes a few minutes
	$(BIN)/ogive demo ogive-demo

yahtse: $(VENV)/.installed  ## a real pair of Landsat 8 scenes, and the tables of docs/accuracy.md; needs OGIVE_DATA
	mkdir -p yahtse
	cp -f $(OGIVE_DATA)/imagery/yahtse_landsat8_2016/* yahtse
	cp -f $(OGIVE_DATA)/outlines/st_elias_rock/StEliasMtn_utm7v_rock.gmt yahtse/rock.gmt
	$(BIN)/ogive items yahtse -o yahtse/items.json
	$(BIN)/ogive run docs/yahtse.yaml
	$(BIN)/python docs/yahtse.py yahtse/result

hub: $(VENV)/.installed $(PROXY)  ## JupyterHub with Dask Gateway and a scratch bucket on this machine; prints where, and the password
	$(BIN)/python -m ogive.testing.hub --folder .hub/users $(if $(PORT),--port $(PORT))

proxy: $(PROXY)  ## what the hub needs from npm

$(PROXY): $(VENV)/.installed
	$(npm) --prefix .hub configurable-http-proxy@5.3.0

azurite: $(AZURITE)  ## what the tests of Azure's storage need from npm

$(AZURITE): $(STAMP)
	$(npm) --prefix .hub/azurite --ignore-scripts azurite@3.37.0

readers: $(READERS)/.installed  ## programs of others that must open what ogive writes

$(READERS)/.installed: tests/support/readers.txt $(VENV)/.installed
	$(PYTHON) -m venv --clear --without-pip $(READERS)/cf
	$(BIN)/uv pip install --quiet --python $(READERS)/cf/bin/python -r $< || $(BIN)/python -m pip --python $(READERS)/cf install --quiet --disable-pip-version-check -r $<
	# GDAL reads Zarr 3 from 3.11 on, and rasterio brings that to Python 3.12 and later.
	for python in python3.14 python3.13 python3.12 $(wildcard $(PYENV_ROOT)/versions/3.1[2-9]*/bin/python); do \
	  $$python -m venv --clear $(READERS)/gdal 2>/dev/null && $(READERS)/gdal/bin/python -m pip install --quiet --disable-pip-version-check --no-compile "rasterio>=1.5" && break; \
	done || echo "GDAL 3.12 is not tried: no Python 3.12 or later was found"
	$(npm) --prefix $(READERS) --ignore-scripts zarrita@0.7.7
	touch $@

# Several processes share the cores here, and threads of BLAS and OpenMP that wait for work would burn them.
test test-science test-io test-apps test-release quick compiled: export OPENBLAS_NUM_THREADS := 1
test test-science test-io test-apps test-release quick compiled: export OMP_WAIT_POLICY := passive

test: $(VENV)/.installed  ## style, types, docs, doctests, the tests of each main path, ratios of speed
	# Checks, compiling and downloads wait for different things, so they share the time.
	$(MAKE) --jobs 4 --output-sync=target compiled style proxy bytecode
	$(MAKE) --jobs 2 types suite
	$(BIN)/python benchmarks/short.py
	@PYTHONPATH=tests $(BIN)/python -m support.skips build/tests.xml

data: $(VENV)/.installed  ## download the real test data of tests/data into OGIVE_DATA, and verify their checksums
	PYTHONPATH=tests $(BIN)/python -m support.real_data

data-check: $(VENV)/.installed  ## fail if a set of real data is missing; downloads no data
	PYTHONPATH=tests $(BIN)/python -m support.real_data --check

long: azurite readers  ## the same with all tests and all their cases
	OGIVE_LONG=1 $(MAKE) test

# Else each process of the suite would write the same bytecode. What is wrong with a test, the suite says.
bytecode: $(VENV)/.torch
	-$(BIN)/python -m pytest --collect-only -qq >/dev/null

suite: $(VENV)/.torch
	$(pytest) --durations 20 --junitxml build/tests.xml

test-science: $(VENV)/.science  ## matching, cleaning, inversion and products
	$(MAKE) STAMP=$< compiled torch
	$(pytest) $(SCIENCE)

test-io: $(VENV)/.io  ## searching, reading and writing
	$(MAKE) STAMP=$< compiled $(if $(OGIVE_LONG),azurite)
	$(pytest) $(IO)

test-apps: $(VENV)/.apps  ## runs, command line, figures, explorer, training, and the modules that all parts share
	$(MAKE) STAMP=$< compiled torch
	$(pytest) $(APPS)

test-release: $(VENV)/.installed  ## documentation, notebooks, wheel, clusters and hub
	$(MAKE) compiled torch proxy $(if $(OGIVE_LONG),readers)
	$(pytest) $(RELEASE)

compiled: $(STAMP)  ## what tests and first runs would wait for
	$(BIN)/python -m ogive.precompile

wheel: $(VENV)/.installed  ## a wheel with compiled code, in dist/; PYTHONS names other interpreters to compile for
	$(BIN)/python deploy/build_wheel.py $(BIN)/python $(PYTHONS)

quick: $(VENV)/.quick  ## the tests that need seconds, without hub, browser, moto and PyTorch
	@echo "Left to make test: the tests marked slow, and $(NOT_QUICK)"
	$(BIN)/python -m pytest -n 2 -m "not slow" $(addprefix --ignore=,$(NOT_QUICK))

check: style types  ## style, types, docs, known faults of packages; doctests run with the tests

types: $(VENV)/.torch
	$(BIN)/mypy

style: $(VENV)/.torch
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/lint-imports --no-cache
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
	$(BIN)/python .ci/audit.py

versions: $(VENV)/.installed  ## the lowest and the newest versions of all packages; `make test` has a short version
	OGIVE_LONG=1 $(BIN)/python -m pytest tests/project/test_wheel.py

bench: EXTRAS := bench
bench: $(VENV)/.installed  ## speed and accuracy beside other software; fails when a speed ratio has fallen by 20 %
	$(install)
	NUMBA_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/tracking.py --check benchmarks/baseline.json

bench-first-run: wheel  ## first and second runs in fresh environments: from that wheel, and from the sources
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/first_run.py dist/*.whl .

bench-series: $(VENV)/.installed  ## the inversion beside TICOI, fails at -20 % of a ratio; a whole ITS_LIVE cube; real noise
	NUMBA_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/inversion.py --check benchmarks/series.json
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/real_series.py
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/real_noise.py

bench-errors: $(VENV)/.installed  ## whether the 95 % intervals hold: vectors and series on real images, means and changes
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/errors.py
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/area_errors.py
	$(BIN)/python benchmarks/curved_flow.py
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/series_errors.py
	$(BIN)/python benchmarks/end_windows.py

bench-pairs: $(VENV)/.installed  ## the default chain on real pairs, beside autoRIFT if AUTORIFT_PYTHON names its Python
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/real_pairs.py $(if $(PICTURE),--picture $(PICTURE)) $(if $(SPEED),--speed)

bench-narrow: $(VENV)/.installed  ## glaciers of 100 to 800 m, icefalls and tongues on real textures: speed, flux and errors
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/narrow.py

bench-maps: $(VENV)/.installed  ## mean maps of real mountain glaciers beside a published map, autoRIFT and stakes; KEEP names a folder for the runs
	for part in mean_maps stakes mean_maps_constants; do \
	  NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/$$part.py $(if $(KEEP),--keep $(KEEP)) || exit; \
	done

bench-pace: $(VENV)/.installed  ## seasons, surges and short speed-ups in the series and means of synthetic and real glaciers
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/pace.py

bench-wait: $(VENV)/.installed  ## the README's call on a local imitation of the archive, beside an earlier commit; KEEP names a folder
	OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/wait.py $(if $(KEEP),--keep $(KEEP))

bench-glacier: $(VENV)/.installed  ## CPU time and errors of default runs of one glacier, beside an earlier commit and AUTORIFT_PYTHON
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/one_glacier_ratios.py

bench-large: $(VENV)/.installed  ## the default chain on a pair of 5000 px and on 20 dates: threads, workers, and a profile
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/large_scenes.py

bench-region: $(VENV)/.installed  ## synthetic ranges against their truth, and plans and mosaics of 100 tiles: half an hour
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/region.py
	OPENBLAS_NUM_THREADS=1 $(BIN)/python benchmarks/region_plan.py
	$(BIN)/python benchmarks/region_export.py

bench-elevation: $(VENV)/.installed  ## dh/dt, thickness, discharge and balance against their truth; 20 DEMs of 8,000 px
	NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/elevation.py
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/ice_flux.py
	OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/voids.py

bench-structure: $(VENV)/.installed  ## strain, fractures, rifts, fronts and outlines against their truth; a large cube and a whole tile
	for part in strain fractures rifts rifts_labelled fronts outlines; do \
	  NUMBA_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 OGIVE_DATA=$(OGIVE_DATA) $(BIN)/python benchmarks/$$part.py || exit; \
	done

gpu: EXTRAS := $(CUDA)
gpu: $(VENV)/.installed  ## on a machine with an NVIDIA card: its tests, and its speed beside the CPU; keeps gpu.json
	nvidia-smi --query-gpu=name,driver_version,memory.total,compute_cap --format=csv
	$(install)
	$(BIN)/python -c "import cupy; cupy.show_config()"
	$(BIN)/python -m pytest -m gpu tests/kernels/test_ncc_cuda.py
	if command -v compute-sanitizer; then \
	  compute-sanitizer --error-exitcode 1 $(BIN)/python -m pytest -m gpu tests/kernels/test_ncc_cuda.py -k numba; \
	fi
	$(BIN)/python benchmarks/gpu.py --json gpu.json

windows: .windows/.installed  ## Windows Python under Wine: the sample beside that of Linux, and the tests of files
	tests/support/wine.sh check

.windows/.installed: $(VENV)/.installed tests/support/wine.sh
	tests/support/wine.sh install
	touch $@

chaos: $(VENV)/.installed  ## every fault by the hundred, under two hours
	NUMBA_NUM_THREADS=1 $(BIN)/python -m ogive.testing.chaos

memory: $(VENV)/.installed  ## peak memory of 100 kinds of blocks beside what explain says
	NUMBA_NUM_THREADS=1 $(BIN)/python benchmarks/memory.py

scale: $(VENV)/.installed  ## 10^5 blocks through one scheduler
	$(BIN)/python benchmarks/scale.py

lock:  ## deploy/versions.txt anew, after a change of pyproject.toml. Versions that still fit are kept
	$(BIN)/uv pip compile --quiet --universal --python-version 3.11 --no-annotate --custom-compile-command "make lock" \
	  --extra test --extra docs --extra interop --extra notebook --extra cuda12 -o deploy/versions.txt pyproject.toml

docs: $(VENV)/.installed  ## the documentation as a site, under site/
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict

reference: $(VENV)/.torch  ## docs/api.md anew, after a change of docs/api.txt, a signature or a summary
	$(BIN)/python docs/api.py

fix: $(VENV)/.installed  ## mend style
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

clean:  ## remove everything that make made
	rm -rf $(VENV) .hub .windows site dist build ogive-demo yahtse .pytest_cache .mypy_cache .ruff_cache .hypothesis
