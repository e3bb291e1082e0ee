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
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        target: [ci, api-check, advisories]
    steps:
      - uses: actions/checkout@v4
        # The tests read earlier releases from the history.
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/make
        with:
          target: ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: failure() && matrix.target == 'ci'
        with: {name: logs, path: out/logs}

  # Releases are for Linux, so they do not wait for this job.
  macos:
    name: make dev and the journeys on macOS
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal
          rustup default "$rust"
      - uses: actions/setup-python@v5
        with: {python-version-file: .python-version}
      - uses: Swatinem/rust-cache@v2
      - run: tests/welcome.sh
      - run: make journeys

  test-all:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/test-all.yml

  dist:
    if: github.ref_type == 'tag'
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    env:
      RELEASE_TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/make
        with: {target: dist}
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ runner.arch }}
          # publish.sh writes the files that are the same for both architectures.
          path: out/dist/*-linux-gnu*
          if-no-files-found: error

  release:
    needs: [check, test-all, dist]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      # cosign signs with the identity of this workflow.
      id-token: write
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {pattern: dist-*, merge-multiple: true, path: out/dist}
      # The versions that tests/e2e/test_publish.py runs. The runner has buildah and jq.
      - uses: sigstore/cosign-installer@v4.0.0
        with: {cosign-release: v3.0.4}
      - uses: azure/setup-helm@v4
        with: {version: v3.19.0}
      # buildah, cosign and helm all read Docker's credentials.
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        env:
          GH_TOKEN: ${{ github.token }}
      - run: .github/publish.sh out/dist "ghcr.io/$GITHUB_REPOSITORY"
      - run: >-
          gh release create "$GITHUB_REF_NAME" out/dist/quorumail-* out/dist/SHA256SUMS*
          --draft --verify-tag --notes-file out/dist/NOTES.md
        env:
          GH_TOKEN: ${{ github.token }}
