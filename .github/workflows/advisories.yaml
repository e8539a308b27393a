name: Advisories
# No other workflow waits for this one, because a new advisory must not fail an unrelated change.
on:
  schedule: [{cron: "43 4 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: ./.github/actions/prepare
    - run: cargo xtask search advisories
