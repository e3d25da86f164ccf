# Builds the files of a tagged release and keeps them as workflow artifacts. Only if the repository
# variable RELEASE_IMAGE is set does it also push the image.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: azure/setup-helm@v5
      - run: .ci/check-tag "$GITHUB_REF_NAME"
      - name: Build the source distribution, and the wheel from it
        run: |
          python -m pip install build
          python -m build
      - name: Check that the wheel runs
        run: |
          python -m pip install --constraint constraints.txt dist/*.whl
          test "$(evictd version)" = "evictd ${GITHUB_REF_NAME#v}"
      - name: Package the chart
        run: |
          helm lint --strict deploy/helm/evictd
          helm package deploy/helm/evictd --destination dist
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: dist/
          if-no-files-found: error

  image:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Build the image as an OCI archive
        run: >-
          docker buildx build --platform linux/amd64,linux/arm64 --tag "evictd:${GITHUB_REF_NAME#v}"
          --output "type=oci,dest=$RUNNER_TEMP/evictd-image.tar" .
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: ${{ runner.temp }}/evictd-image.tar
          if-no-files-found: error

  push:
    if: vars.RELEASE_IMAGE != ''
    needs: [test, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: image
      - name: Push the archive that was built
        env:
          RELEASE_IMAGE: ${{ vars.RELEASE_IMAGE }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          # The workflow's own token goes to no registry but GitHub's.
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || startsWith(vars.RELEASE_IMAGE, 'ghcr.io/') && github.token || '' }}
        run: |
          printenv REGISTRY_TOKEN | skopeo login --username "$REGISTRY_USER" --password-stdin "${RELEASE_IMAGE%%/*}"
          skopeo copy --all oci-archive:evictd-image.tar "docker://$RELEASE_IMAGE:${GITHUB_REF_NAME#v}"
