name: Platforms
on:
  workflow_dispatch:
  workflow_call:
permissions: {contents: read}
defaults:
  run: {shell: bash}
env: {CARGO_INCREMENTAL: 0}
jobs:
  kind:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        # The oldest and the newest Kubernetes of docs/tasks/operator.md. Each is the default of that release of kind.
        versions:
        - {kubernetes: v1.30.0, kind: v0.23.0}
        - {kubernetes: v1.36.1, kind: v0.32.0}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - uses: azure/setup-helm@v5
    - uses: helm/kind-action@v1
      with:
        install_only: true
        version: ${{ matrix.versions.kind }}
        kubectl_version: ${{ matrix.versions.kubernetes }}
    - name: Follow the install page
      run: |
        awk '/^## / { inside = /^## (On kind|The command line)/ } /^```$/ { code = 0 } inside && code && !/^minikube/; /^```sh/ { code = 1 }' \
          docs/getting-started/install.md > "$RUNNER_TEMP/steps"
        bash -ex "$RUNNER_TEMP/steps"
        test "$(zke get /hello)" = world
        test "$(kubectl version --output json | jq -r .serverVersion.gitVersion)" = "$KUBERNETES"
      env:
        KUBERNETES: ${{ matrix.versions.kubernetes }}
    - if: failure()
      run: kubectl describe zke,pods --all-namespaces
    - name: Start the servers of Compose
      run: |
        docker compose --file examples/compose.yaml up --build --detach
        timeout 120 sh -c 'until docker compose --file examples/compose.yaml exec -T zoo3 zkServer.sh status; do sleep 1; done' < /dev/null
        zke --hosts localhost:2183 set /hello compose
        test "$(zke --hosts localhost:2183 get /hello)" = compose
  macos:
    strategy:
      fail-fast: false
      matrix:
        include:
        - {runner: macos-15, architecture: arm64}
        - {runner: macos-15-intel, architecture: amd64}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - name: Use three members
      run: |
        cargo xtask up
        # shellcheck source=/dev/null
        source target/local/env
        zke status
        zke set /hello world
        test "$(zke get /hello)" = world
        cargo xtask down
    - name: Build zke for the release
      run: |
        cargo build --locked --release --package zke --bin zke
        mkdir -p "target/macos/$ARCHITECTURE"
        cp target/release/zke "target/macos/$ARCHITECTURE"
      env:
        ARCHITECTURE: ${{ matrix.architecture }}
    - name: Back up a server whose directory has a long path
      run: |
        data=$(mktemp -d)/$(printf %0120d 0)
        zkd=target/plain-start/debug/zkd
        "$zkd" --data-dir "$data" &
        trap 'kill %1' EXIT
        for _ in {1..60}; do target/release/zke --data-dir "$data" set /hello world && break; sleep 1; done
        test "$(target/release/zke --data-dir "$data" get /hello)" = world
        "$zkd" backup --socket "$data/admin.sock" --name first --to "$RUNNER_TEMP/backups"
    # release.yaml packs it for krew.
    - uses: actions/upload-artifact@v6
      with:
        name: zke-macos-${{ matrix.architecture }}
        path: target/macos
        if-no-files-found: error
