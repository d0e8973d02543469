name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  sections:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: .ci/run --list | jq --raw-input --raw-output '"names=\(split(" "))"' >>"$GITHUB_OUTPUT"

  # Each section has its own runner, because the builds and third-party programs of all sections together could fill one runner's disk.
  run:
    name: ${{ matrix.section }}
    needs: sections
    strategy:
      fail-fast: false
      matrix:
        section: ${{ fromJSON(needs.sections.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests use Debian's packages, and need root to create namespaces and mount small disks. The init process reaps the children of
    # the processes that they kill, and make test keeps its files in /dev/shm.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --shm-size 7g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install the system tools that the image lacks
        run: apt-get update -qq && apt-get install -qq -y --no-install-recommends iproute2 jq xz-utils
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run "$SECTION"
        env:
          SECTION: ${{ matrix.section }}
