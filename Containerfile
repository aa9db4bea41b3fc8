# The image for those who have a container engine: `podman build -t backstay .` The same files come from `make image` without one.
FROM docker.io/library/python:3.15-slim-bookworm AS build
COPY --from=docker.io/mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates make git
COPY . /source
WORKDIR /source
RUN make image IMAGE_ARGS="--root /image"

FROM scratch
COPY --from=build /image /
ENV PATH=/usr/bin LANG=C.UTF-8 PYTHONDONTWRITEBYTECODE=1
USER 65532:65532
ENTRYPOINT ["/usr/bin/backstay"]
