# Runs the README's test command on the oldest and the newest supported Python.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      # ./test installs system packages only when it runs as root.
      - name: Install Mosquitto
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends mosquitto mosquitto-clients
          sudo systemctl stop mosquitto
      - run: ./test
