# Two ways to the same image. Without pulling anything, from a binary that is there:
#
#   GOOS=linux make build && docker build --target prebuilt -t revokd .
#
# and from the sources, with the Go image:
#
#   docker build -t revokd .
FROM scratch AS prebuilt
# A pattern, because the classic builder runs this stage also for a build from source, where bin is missing.
COPY LICENSE bin/revok[d] /
# Directories that belong to the user, so that new volumes do too.
COPY --chown=65532:65532 deploy/docker/empty /var/lib/revokd
COPY --chown=65532:65532 deploy/docker/empty /data
COPY --chown=65532:65532 deploy/docker/empty /secrets
# Where the data lies unless --data-dir says otherwise. It outlives the container also if nobody names a volume. The path is for docker exec.
ENV XDG_STATE_HOME=/var/lib PATH=/
VOLUME /var/lib/revokd
USER 65532:65532
ENTRYPOINT ["/revokd"]
CMD ["agent"]

FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-X main.version=$VERSION" -o /revokd ./cmd/revokd

FROM scratch AS source
COPY LICENSE /
COPY --from=build /revokd /revokd
COPY --chown=65532:65532 deploy/docker/empty /var/lib/revokd
COPY --chown=65532:65532 deploy/docker/empty /data
COPY --chown=65532:65532 deploy/docker/empty /secrets
ENV XDG_STATE_HOME=/var/lib PATH=/
VOLUME /var/lib/revokd
USER 65532:65532
ENTRYPOINT ["/revokd"]
CMD ["agent"]
