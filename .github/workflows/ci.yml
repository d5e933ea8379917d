name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        # The steps of .ci/run with `servers` in three parts, or `npm run test:all` at night.
        step: >-
          ${{ fromJSON(github.event_name == 'schedule'
            && '["exhaustive"]'
            || '["check", "test", "servers-1", "servers-2", "servers-3", "compat", "simulate", "package"]') }}
    runs-on: ubuntu-24.04
    # The tests are developed against the servers of Debian 12.
    container:
      image: node:26-bookworm
      # The tests of PID 1 create a namespace, which Docker allows only with that capability.
      options: --init --shm-size=1g --cap-add=SYS_ADMIN
    timeout-minutes: ${{ matrix.step == 'exhaustive' && 300 || 45 }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # In a container, the checkout belongs to another user. The smoke test also clones it.
      - run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - uses: actions/cache@v4
        with:
          path: |
            ~/.npm
            .tmp/servers
            .tmp/conda
          # GitHub computes the key again after the tests, not as root. A leading wildcard would then fail on the
          # servers' private folders in .tmp.
          key: ${{ matrix.step }}-${{ hashFiles('.ci/run', 'scripts/servers/*', 'package-lock.json', 'bench/package-lock.json', 'site/package-lock.json', 'bench/*/package-lock.json', 'test/*/package-lock.json') }}
      - run: .ci/run install ${{ matrix.step }}

  # Not a merge check, because another project's release can fail it at any time.
  newest:
    name: newest packages
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    container:
      image: node:26-bookworm
      options: --init --shm-size=1g
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: npm run test:newest

  # Users install the package from a checkout, so it must build on their systems.
  build:
    name: build on ${{ matrix.os }}
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      # Installs and builds first.
      - run: npm start
      - run: npm pack
      - run: node -e "require('nestjs-interlock'); import('nestjs-interlock')"
