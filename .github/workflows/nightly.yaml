name: Nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
    inputs:
      search: {description: Search for new faults too, type: boolean, default: true}
  workflow_call:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  platforms:
    uses: ./.github/workflows/platforms.yaml
  long:
    strategy:
      fail-fast: false
      matrix:
        stage:
        - features
        - fuzz
        - macos
        - arm64
        - simulation
        - life-cycle
        - install
        - git-ops
        - cluster
        - upgrade
        - old-upgrade
        - ensembles
        - tasks
        - restores
        - memory
        - add-ons
        - applications
        - take-over
        - swap
        - pravega
        - kerberos
        - dockerfile
        - kazoo
        - zookeeper-tests
        - torture
        - click-house
        - pulsar
        - stores
        - differences
        - migration
        - console
        - gaps
        - pod-bench
        - disks
        - hosts
        - release
        - tools
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env: {CARGO_INCREMENTAL: 0}
    steps:
    # The upgrade stages build released commits.
    - uses: actions/checkout@v5
      with: {persist-credentials: false, fetch-depth: 0}
    - uses: ./.github/actions/prepare
    - uses: actions/setup-go@v6
      with: {go-version-file: e2e/go/go.mod, cache: false}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: 25}
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - uses: actions/setup-node@v6
      with: {node-version: 26}
    # With --only, a stage that cannot run is a failure.
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --only images --only compile --only "$STAGE"
      env:
        STAGE: ${{ matrix.stage }}
  # A release does not wait for this job, because its inputs change each day.
  search:
    if: github.event_name == 'schedule' || inputs.search
    strategy:
      fail-fast: false
      matrix: {kind: [seeds, fuzz]}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - run: cargo xtask search "$KIND"
      env:
        KIND: ${{ matrix.kind }}
    - if: failure() && matrix.kind == 'fuzz'
      uses: actions/upload-artifact@v6
      with: {name: fuzz-artifacts, path: fuzz/artifacts}
