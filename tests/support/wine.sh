#!/bin/sh
# Windows Python under Wine, for `make windows`. Everything it makes lies in .windows.
#
#   wine.sh install          make the environment; needs wine, micromamba and GNU ld, on x86-64
#   wine.sh check            the sample beside that of Linux, and the tests in TESTS
#   wine.sh python ARGS...   run Windows Python once
set -eu
cd "$(dirname "$0")/../.."
HERE="$PWD/.windows"
BIN="$PWD/.venv/bin"
TESTS="tests/test_systems.py tests/core/test_files.py tests/core/test_folders.py tests/core/test_lock.py
  tests/core/test_ledger.py tests/store/test_golden.py tests/products/test_export.py
  tests/run/test_update.py::test_new_scenes_before_between_and_after"
# The GDAL in rasterio's wheel for Windows has no Blosc, and the tests of memory take minutes here.
LEFT_OUT="test_itslive_opens_in_gdal or test_cubes_pass_through_in_blocks"

export WINEPREFIX="$HERE/prefix" WINEDEBUG=-all LC_ALL=C.UTF-8 OPENBLAS_NUM_THREADS=1
# numpy needs Microsoft's ucrtbase, and platform.platform() crashes in Wine's wbemprox.
export WINEDLLOVERRIDES="mscoree,mshtml,wbemprox,winedbg.exe=;ucrtbase=n,b"
# Python must use the code page, as it does for users.
unset PYTHONUTF8 PYTHONIOENCODING PYTHONDONTWRITEBYTECODE PYTHONPATH DISPLAY

for program in wine wineserver micromamba ld; do
  command -v $program >/dev/null || { echo "$program is missing: see Windows in CONTRIBUTING.md" >&2; exit 2; }
done
# This ends the processes of our prefix only.
trap 'wineserver -k 2>/dev/null || true' EXIT
trap 'exit 130' INT TERM

# Under Wine, Python starts only if its streams are pipes. The status goes round the pipe.
windows_python() {
  status="$HERE/status.$$"
  true | {
    code=0
    NUMBA_CACHE_DIR="$HERE/numba" wine "$HERE/python/python.exe" "$@" 2>&1 || code=$?
    echo $code >"$status"
  } | cat
  code=$(cat "$status")
  rm "$status"
  return "$code"
}

install() {
  mkdir -p "$HERE"
  if [ ! -e "$HERE/python/python.exe" ]; then
    micromamba create --quiet --yes --prefix "$HERE/python" --platform win-64 --override-channels -c conda-forge python=3.12
  fi
  rm -rf "$HERE/python/lib"  # it would hide Lib
  UV_PYTHON_DOWNLOADS=never "$BIN/uv" pip install --quiet --python "$BIN/python" --only-binary :all: \
    --python-platform x86_64-pc-windows-msvc --python-version 3.12 --target "$HERE/python/Lib/site-packages" \
    -c deploy/versions.txt -e ".[netcdf,excel,search]" pytest hypothesis jsonschema
  # Packages written in Rust take random numbers from a library that Wine 8 lacks.
  printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$HERE/random.def"
  ld -m i386pep --shared -e 0 -o "$HERE/python/bcryptprimitives.dll" "$HERE/random.def"
  cat >"$HERE/python/Lib/site-packages/wine.pth" <<END
# Wine 8 lacks CopyFile2, which shutil can do without.
import _winapi; del _winapi.CopyFile2
# Under Wine, an event loop now and then misses its wake-up, and zarr would wait for ever. So it looks every 20 ms.
import asyncio.windows_events as w; w.IocpProactor.select = lambda self, timeout=None, select=w.IocpProactor.select: select(self, 0.02 if timeout is None else min(timeout, 0.02))
END
  wine wineboot --init
  wine winecfg -v win10
  wineserver --wait
}

check() {
  rm -rf "$HERE/samples"
  mkdir "$HERE/samples"
  windows_python -c "from ogive.cli import main; main()" sample ".windows/samples/Gletscher Łódź 冰川"
  "$BIN/ogive" sample --json "$HERE/samples/linux" >/dev/null
  PYTHONPATH=tests "$BIN/python" -m support.same_arrays "$HERE/samples/linux" "$HERE/samples/Gletscher Łódź 冰川"
  # Wine shows this folder as a network share.
  mkdir -p "$WINEPREFIX/dosdevices/unc/127.0.0.1/ice"
  export OGIVE_TESTS_NETWORK_FOLDER='\\127.0.0.1\ice' OGIVE_LONG=1
  # shellcheck disable=SC2086
  windows_python -m pytest -q --tb=short -o cache_dir=.windows/pytest -k "not ($LEFT_OUT)" $TESTS
}

case "${1:-}" in
  install | check) "$1" ;;
  python) shift; windows_python "$@" ;;
  *) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2 ;;
esac
