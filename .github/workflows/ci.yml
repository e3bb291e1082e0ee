name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  # New advisories appear without a change to the code.
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [test, api-check, advisories]
    steps:
      - uses: actions/checkout@v4
        # The tests read earlier releases from the history.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/make
        with:
          target: ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: failure() && matrix.target == 'test'
        with: {name: logs, path: out/logs}

  test-all:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/test-all.yml

  release:
    if: github.ref_type == 'tag'
    needs: [check, test-all]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
    env:
      RELEASE_TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/make
        with: {target: dist}
      - run: gh release create "$RELEASE_TAG" out/dist/* --draft --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
