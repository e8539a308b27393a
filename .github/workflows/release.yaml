name: Release
# A run that is started by hand does everything except publish.
on:
  push: {tags: ["v*"]}
  workflow_dispatch:
permissions: {contents: read}
defaults:
  run: {shell: bash}
jobs:
  test:
    uses: ./.github/workflows/nightly.yaml
  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    # platforms.yaml has built these programs.
    - uses: actions/download-artifact@v7
      with: {pattern: zke-macos-*, merge-multiple: true, path: target/macos}
    # The installation of the cross compiler needs root.
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask release --profile pgo --kerberos --macos target/macos
    # Without a wildcard in its path, the artifact has the files at its top.
    - run: sudo mv target/zkensemble-* release
    - uses: actions/upload-artifact@v6
      with: {name: release, path: release, if-no-files-found: error}
  # Uses the files as a user does, without the sources.
  check:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
    - uses: actions/download-artifact@v7
      with: {name: release}
    - uses: azure/setup-helm@v5
    - uses: helm/kind-action@v1
      with: {cluster_name: kind}
    - name: Check the files
      run: |
        sha256sum --check SHA256SUMS
        echo "VERSION=$(helm show chart zke-operator-*.tgz | sed -n 's/^version: //p')" >> "$GITHUB_ENV"
    - name: Run a server from the package
      run: |
        sudo apt-get install --yes "./zkensemble_"*"_$(dpkg --print-architecture).deb"
        sudo systemctl start zkd
        timeout 60 sh -c 'until sudo zkd status --config /etc/zkd/zoo.cfg; do sleep 1; done'
        zke --hosts localhost set /hello package
        test "$(zke --hosts localhost get /hello)" = package
    - name: Load the images
      run: |
        sudo apt-get update
        sudo apt-get install --yes skopeo
        for name in zkd zke-operator; do
          skopeo copy "oci-archive:$name-$VERSION.oci.tar" "docker-archive:$name.tar:ghcr.io/zkensemble/$name:$VERSION"
          kind load image-archive "$name.tar"
        done
    - name: Run the chart without the operator
      run: |
        helm install shop "zke-$VERSION.tgz" --set ensemble.dropIn=true,replicaCount=3 --wait
        zke -e shop-zookeeper set /hello chart
        test "$(zke -e shop-zookeeper get /hello)" = chart
    - name: Run the quick start
      run: |
        helm install zke-operator "zke-operator-$VERSION.tgz" --namespace zke-system --create-namespace --wait
        kubectl apply --filename - <<EOF
        apiVersion: zkensemble.dev/v1alpha1
        kind: ZkEnsemble
        metadata: {name: quickstart}
        spec: {replicas: 3, storage: {size: 4Gi}}
        EOF
        kubectl wait --for=condition=Ready zke/quickstart --timeout=5m
        zke -e quickstart set /hello operator
        test "$(zke -e quickstart get /hello)" = operator
    - if: failure()
      run: kubectl describe pods --all-namespaces
  publish:
    needs: check
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions: {contents: write, packages: write}
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - uses: actions/download-artifact@v7
      with: {name: release, path: release}
    # skopeo and Helm read Docker's login.
    - uses: docker/login-action@v4
      with:
        registry: ghcr.io
        username: ${{ github.actor }}
        password: ${{ github.token }}
    - run: cargo xtask publish --folder release --registry "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" --tag "$GITHUB_REF_NAME"
      env:
        GH_REPO: ${{ github.repository }}
        GH_TOKEN: ${{ github.token }}
  # The only job that can sign. It runs no code of the repository or its dependencies.
  attest:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {contents: read, packages: read, id-token: write, attestations: write}
    steps:
    - uses: actions/download-artifact@v7
      with: {name: release, path: release}
    - uses: actions/attest@v4
      with: {subject-path: "release/*"}
    - uses: docker/login-action@v4
      with:
        registry: ghcr.io
        username: ${{ github.actor }}
        password: ${{ github.token }}
    # The push has compressed the layers, so the digests differ from those in the files.
    - name: List the digests of the images
      run: |
        registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,} version=${GITHUB_REF_NAME#v}
        for image in "zkd:$version" "zkd:$version-kerberos" "zke-operator:$version"; do
          digest=$(skopeo inspect --raw "docker://$registry/$image" | sha256sum | cut -c-64)
          echo "$digest  $registry/${image%:*}"
        done > images.txt
    - uses: actions/attest@v4
      with: {subject-checksums: images.txt}
  # A job of its own has no login, and can be repeated without publishing again.
  pull:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
    - name: Pull the images and charts without a login
      run: |
        registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,} version=${GITHUB_REF_NAME#v}
        for name in zkd zke-operator; do
          skopeo copy --all --src-no-creds "docker://$registry/$name:$version" "oci:$name"
        done
        for name in zke zke-operator; do
          helm pull "oci://$registry/charts/$name" --version "$version"
        done
    - if: failure()
      run: echo "::error::New packages are private. Make all four public, and repeat this job, as docs/internals/release.md says."
