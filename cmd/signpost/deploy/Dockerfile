# The image contains only the static binary and CA certificates, and has no
# shell. make image builds it; docker buildx build --platform linux/amd64,linux/arm64
# -f cmd/signpost/deploy/Dockerfile . builds it for both platforms, without emulation.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
ARG TARGETARCH=amd64
ARG VERSION=dev
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make dist DIST=/dist DIST_ARCHS=$TARGETARCH VERSION=$VERSION
RUN mv /dist/signpost-linux-$TARGETARCH /dist/signpost && mkdir /dist/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /dist/signpost /signpost
COPY --from=build --chown=65532:65532 /dist/data /var/lib/signpost
COPY LICENSE /LICENSE
USER 65532:65532
VOLUME /var/lib/signpost
# The ports for lookups, announces, the indexer's admin API, libp2p and the assigner's admin API.
EXPOSE 3000 3001 3002 3003 3004
ENTRYPOINT ["/signpost"]
CMD ["serve","--data","/var/lib/signpost"]
