# In the root of a clone: docker build -f packaging/Dockerfile -t aspen .
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
# The commit that `--version` reports: --build-arg ASPEN_BUILD_COMMIT=$(git rev-parse --short HEAD)
ARG ASPEN_BUILD_COMMIT
RUN cargo build --locked --profile dist -p aspen-node -p aspen-cli --bins --features aspen-node/otlp

FROM debian:bookworm-slim
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /source/target/dist/aspen-node /source/target/dist/aspen /usr/local/bin/
RUN install -d -o 10001 -g 10001 -m 700 /data
USER 10001:10001
ENV ASPEN_DIR=/data/node ASPEN_REACH=lan ASPEN_LISTEN=[::]:7400
VOLUME /data
EXPOSE 7400/udp
ENTRYPOINT ["aspen-node"]
