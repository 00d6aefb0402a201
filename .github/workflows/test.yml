name: Test

on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch: # tidy.yml starts the tests of its commits.

permissions:
  contents: read

# A push to a pull request cancels its previous run. Every push to main is tested.
concurrency:
  group: test-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache: false # The action caches the runner user's directories, which root does not use.
      # .ci/run calls make ci, which needs root to install packages, mount small disks and create network namespaces.
      - run: sudo env "PATH=$PATH" .ci/run
