name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulator:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache-dependency-path: e2e/go.sum
      # The first seed is the current time, so each run tests new histories.
      - run: make --keep-going histories HISTORIES=1000

  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360 # The maximum for a GitHub-hosted runner.
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # make upgrade and make operations build older commits.
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache: false # The action caches the runner user's directories, which root does not use.
      - name: Install micromamba for make kubernetes
        uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install Debian's archive keys for make debian
        run: sudo apt-get update -qq && sudo apt-get install -y -qq debian-archive-keyring
      # make soak needs root to install packages, boot a Debian container and run a Kubernetes cluster.
      - run: sudo env "PATH=$PATH" make soak

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 120 # FUZZTIME applies to each fuzz test, and they run sequentially.
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - run: make fuzz FUZZTIME=2m
      - name: Save the failing input
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz/"

  vuln:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - run: make vuln
