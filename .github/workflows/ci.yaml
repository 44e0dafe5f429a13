# This workflow passes actionlint, but has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  release:
    types: [published]

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: [1/2, 2/2]
    env:
      PART: ${{ matrix.part }}
      OGIVE_DATA: /tmp/ogive-data
      IS_LONG: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/cache@v4
        with:
          path: ${{ env.OGIVE_DATA }}
          key: data-${{ hashFiles('tests/data/*') }}
      - name: Install system packages
        run: |
          sudo apt-get update -qq
          sudo apt-get install -qq -y libarchive-tools
          .ci/system-packages
      - name: Prefer PyTorch's build for the CPU, which is several gigabytes smaller
        run: echo PIP_FIND_LINKS=https://download.pytorch.org/whl/cpu/torch/ >> "$GITHUB_ENV"
      - run: make data
      - run: helm dependency update deploy/chart
      - if: env.IS_LONG == 'true'
        uses: mamba-org/setup-micromamba@v2
      - if: env.IS_LONG == 'false'
        run: .ci/run
      - if: env.IS_LONG == 'true'
        run: make long ARGS=--fail-on-missing

  images:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        file: [Dockerfile, pangeo.Dockerfile]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build -f deploy/${{ matrix.file }} -t ogive .
      - run: docker run --rm --network none ogive ogive sample

  wheel:
    if: github.event_name == 'release'
    needs: tests
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make wheel
      - name: Attach the compiled wheel to the release
        run: gh release upload "$GITHUB_REF_NAME" dist/*.whl
        env:
          GH_TOKEN: ${{ github.token }}
