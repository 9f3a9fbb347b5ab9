FROM scratch
COPY app /
USER 65532
ENTRYPOINT ["/app"]
