name: All tests

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
  # Before a release; see ci.yml.
  workflow_call:

permissions:
  contents: read

jobs:
  part:
    name: make test-all PART=${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: [kubernetes-1, kubernetes-2, long, local]
    steps:
      - uses: actions/checkout@v4
        # The tests read earlier releases from the history.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/make
        with:
          target: test-all PART=${{ matrix.part }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.part }}
          path: out/logs
