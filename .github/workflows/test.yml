# Runs the stages of .ci/run that need no root, and checks the image on its real base.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/lint

  test:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/coverage ./test, ./test integration]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      # ./test installs system packages only when it runs as root.
      - name: Install Mosquitto
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends mosquitto mosquitto-clients
          sudo systemctl stop mosquitto
      - run: ${{ matrix.command }}

  deployments:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install the MQTT clients
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends mosquitto-clients
      # tests/lab/deployments/test_deployments_job.py runs the same commands on stand-in base images.
      - run: .ci/deployments build
      - run: .ci/deployments stack
      - run: .ci/deployments single
