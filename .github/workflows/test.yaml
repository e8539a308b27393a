name: Test
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env: {CARGO_INCREMENTAL: 0}
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - uses: actions/setup-go@v6
      with: {go-version-file: e2e/go/go.mod, cache: false}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: 25}
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - uses: actions/setup-node@v6
      with: {node-version: 26}
    # The local Kubernetes needs root.
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask lint
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --extended
