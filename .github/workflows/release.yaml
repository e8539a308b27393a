name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/nightly.yaml
  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions: {contents: write, packages: write}
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    # platforms.yaml has built these programs.
    - uses: actions/download-artifact@v5
      with: {pattern: zke-macos-*, merge-multiple: true, path: target/macos}
    # The installation of the cross compiler needs root.
    - run: sudo --preserve-env env "PATH=$PATH" cargo xtask release --profile pgo --kerberos --macos target/macos
    # skopeo and Helm read Docker's login.
    - uses: docker/login-action@v3
      with:
        registry: ghcr.io
        username: ${{ github.actor }}
        password: ${{ github.token }}
    - run: sudo --preserve-env env "PATH=$PATH" cargo xtask publish --registry "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" --tag "$GITHUB_REF_NAME"
      env:
        GH_REPO: ${{ github.repository }}
        GH_TOKEN: ${{ github.token }}
