# The stages of .ci/run, and the README's test command on each supported Python and on macOS.
name: ci

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, rest, windows, docker, versions]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0  # some tests unpack a released version
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.stage != 'lint' && matrix.stage != 'docker'
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${{ matrix.stage }}

  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest]
        python: ["3.10", "3.11", "3.12", "3.13", "3.14", "3.15"]  # kit.py accepts none older
        include:
          - os: macos-latest
            python: "3.14"
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: .ci/run quick

  real-windows:
    runs-on: windows-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: python -m pip install -r requirements.txt
      # The runner has no RabbitMQ.
      - run: python -m pytest --windows -m "not broker"
      - run: python -m pytest tests/commands/test_package.py -m "not broker"
