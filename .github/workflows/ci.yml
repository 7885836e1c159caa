# Lint, the README's own test command on Linux and macOS, and the unit tests on Windows.
name: ci

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  lint:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: python -m pip install -r requirements-dev.txt
      - run: ruff check
      - run: mypy

  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - os: ubuntu-latest
            python: "3.10"  # the oldest version that kit.py accepts
          - os: ubuntu-latest
            python: "3.11"
          - os: ubuntu-latest
            python: "3.12"
          - os: ubuntu-latest
            python: "3.13"
          - os: ubuntu-latest
            python: "3.14"
          - os: ubuntu-latest
            python: "3.15"
          - os: macos-latest
            python: "3.14"
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      # It installs RabbitMQ with apt-get or Homebrew, and starts private nodes. For the tests in a
      # browser it installs Chromium with apt-get, if there is none; on macOS none is on PATH.
      - run: python3 kit.py test --yes
        env:
          KIT_REQUIRE_BROWSER: ${{ runner.os == 'Linux' && '1' || '' }}

  windows:
    runs-on: windows-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: python -m pip install -r requirements.txt
      # The files whose tests need no broker: the runner has none.
      - run: >-
          python -m pytest -k "not five_minute_demo"
          tests/terminal/test_config_and_events.py
          tests/terminal/test_console.py
          tests/common/test_exchange.py
          tests/ecomarket/test_ledger.py
          tests/commands/test_package.py
          tests/common/test_retry.py
      - run: python -m pytest tests/windows
        env:
          CI: ""  # those that need a broker are skipped
