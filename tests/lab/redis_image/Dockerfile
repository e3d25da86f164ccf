# Only Redis, because copying the image with all servers to a test's engine takes minutes.
FROM python:3.15-slim
RUN apt-get update && apt-get install --yes --no-install-recommends redis-server \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
