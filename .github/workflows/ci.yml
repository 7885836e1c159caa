# The stages of .ci/run, the broker's tests on RabbitMQ 3.10, and the README's test command on each
# supported Python and on macOS.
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
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0  # some tests unpack a released version
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.stage != 'lint' && matrix.stage != 'docker'
      # The sudo of Ubuntu 26.04 ignores a bare --preserve-env. Without CI, a test that lacks
      # something is skipped instead of failing.
      - run: sudo env "PATH=$PATH" CI=true .ci/run ${{ matrix.stage }}

  # The oldest RabbitMQ with the kit's quorum queues. Debian 12 has it; Ubuntu has a newer one.
  rabbitmq-3-10:
    runs-on: ubuntu-latest
    container:
      image: python:3.11-bookworm
      # --init reaps the processes that tests kill. The shared node keeps its data in /dev/shm.
      options: --init --shm-size=3g
    timeout-minutes: 60
    env:
      CI: "true"
      KIT_REQUIRE_BROWSER: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"  # it belongs to the runner's user
      - run: python3 kit.py test --yes -- --version  # creates .venv and installs RabbitMQ
      - name: Fail unless the tests get RabbitMQ 3.10
        run: |
          .venv/bin/python - <<'END'
          import tempfile
          from pathlib import Path
          from terminal.greeting import read_greeting
          from tools.brokers.node import new_node

          with new_node(Path(tempfile.mkdtemp())) as node:
              name = read_greeting(node.url).name
          print(name)
          raise SystemExit(not name.startswith("RabbitMQ 3.10."))
          END
      - run: python3 kit.py test --yes --all --only-broker --rerun-failed -- -m "not docker"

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
        with:
          fetch-depth: 0  # test_package.py updates from released versions
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: python -m pip install -r requirements.txt
      # The runner has no RabbitMQ.
      - run: python -m pytest --windows -m "not broker"
      - run: python -m pytest tests/commands/test_package.py -m "not broker"
