# Builds the image from source, for the builder's architecture or the one given with --platform: `docker build .`
# Dockerfile is a link to this file. Containerfile.prebuilt packs programs that are already compiled.
ARG BUILD_IMAGE=rust:1.100-bookworm

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
COPY . .
# The `release` profile builds quickly. The published image (`make dist`) builds the mailnode with the `dist` profile,
# which takes much longer and saves about 15 % of its CPU time.
RUN cargo build --release --locked -p quorumail-server -p quorumail-operator \
    && install -D -m 755 -t /out/usr/bin target/release/mailnode target/release/operator target/release/quorumail \
    && rm -rf target
# The rest of the image: the shared libraries of the programs, and the trusted certificates. It has no shell.
RUN ldd /out/usr/bin/* | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs cp --parents --dereference -t /out \
    && cp --parents /etc/ssl/certs/ca-certificates.crt /out \
    && install -d -m 1777 /out/tmp

FROM scratch
COPY --from=build /out/ /
# Any other user works too: the programs need no passwd entry and write only to mounted volumes.
USER 65532:65532
ENTRYPOINT ["/usr/bin/mailnode"]
