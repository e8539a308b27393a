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
      with: {go-version-file: e2e/kubernetes/cert-manager/go.mod, cache: false}
    # The local Kubernetes needs root.
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask lint
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --extended
