name: Prepare
description: Selects the Rust with which the code is tested, and frees disk space.
runs:
  using: composite
  steps:
  # The variable overrides rust-toolchain.toml.
  - shell: bash
    env: {RUST: 1.100.1}
    run: |
      rustup toolchain install "$RUST" --profile minimal --component clippy,rustfmt --no-self-update
      echo "RUSTUP_TOOLCHAIN=$RUST" >> "$GITHUB_ENV"
  - if: runner.os == 'Linux' && runner.environment == 'github-hosted'
    shell: bash
    run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
