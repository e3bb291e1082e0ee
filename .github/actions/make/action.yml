name: make
description: Runs a make target as root on Debian 12, whose packages the tests use and whose glibc the programs need.
inputs:
  target:
    description: The make target, and any variables after it.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with: {go-version: "1.27", cache: false}
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/quorumail/cluster
          ~/.cache/quorumail/tools
        key: tools-${{ runner.arch }}-${{ inputs.target }}-${{ hashFiles('release.mk', '.python-version', 'tests/tools.mk', 'tests/python-tools.sh', 'tests/node.sh', 'tests/cluster/**') }}
    # The libraries, without our own crates, which a new checkout builds again anyway.
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/quorumail/registry
          target
        key: rust-${{ runner.arch }}-${{ inputs.target }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml') }}
        restore-keys: rust-${{ runner.arch }}-${{ inputs.target }}-
    - shell: bash
      env:
        TARGET: ${{ inputs.target }}
      # Privileged, because the local Kubernetes creates namespaces, cgroups and mounts.
      run: |
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet  # the build needs the disk space
        mkdir -p ~/.cache/quorumail/registry target
        trap 'sudo chown -R "$USER" ~/.cache/quorumail target' EXIT
        rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        # The runner's Python needs a newer glibc, so Python and Node.js come from their own images for Debian 12.
        docker build --tag toolchains - <<END
        FROM rust:$rust-bookworm
        COPY --from=python:$(cat .python-version)-bookworm /usr/local /usr/local
        COPY --from=node:26-bookworm /usr/local /usr/local
        RUN ldconfig
        END
        docker run --rm --init --privileged --cgroupns host --shm-size 4g \
          --volume "$PWD:/src" --volume "$HOME/.cache/quorumail:/root/.cache/quorumail" \
          --volume "$HOME/.cache/quorumail/registry:/usr/local/cargo/registry" \
          --volume "$(go env GOROOT):/usr/local/go:ro" --volume /tmp --volume /var/lib --volume /var/tmp \
          --env TARGET --env RELEASE_TAG --workdir /src toolchains bash -ec '
            git config --global safe.directory /src
            rustup component add clippy rustfmt
            PATH=/usr/local/go/bin:$PATH make $TARGET
            for profile in dev sim release dist; do cargo clean --quiet --workspace --profile $profile; done'
