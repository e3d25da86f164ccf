#!/usr/bin/env bash
# Builds the QEMU guest image: Debian with cgroup v2 only and all controllers enabled.
# As root, on x86-64:
#
#   guest.sh packages   install QEMU and the image build tools
#   guest.sh image      build the image if needed; print the directory with kernel, initrd and root.ext4
#
# ENGINE_CACHE   cache directory, shared with the lab's engines
#
# Packages come from the host's apt and pip sources, and Python from conda-forge. The guest has no
# network. The image does not contain evictd, which is copied in with each job.
set -euo pipefail

CACHE=${ENGINE_CACHE:-/var/tmp/evictd-engine}/guests
HERE=$(cd "$(dirname "$0")" && pwd)
PROJECT=$(cd "$HERE/../.." && pwd)
PYTHON=$PROJECT/.venv/bin/python # created by ./test
TRUSTED=/etc/ssl/certs/ca-certificates.crt
# Debian stable, which tests a newer kernel and systemd than bookworm.
RELEASE=trixie
KERNEL=linux-image-cloud-amd64
INCLUDED=ca-certificates,mosquitto,mosquitto-clients,docker.io,docker-cli
INCLUDED+=,docker-compose,apparmor,iptables,podman,crun
INCLUDED+=,systemd-sysv,dbus,iproute2,procps,kmod,e2fsprogs
INCLUDED+=,sudo,python3-venv,git # for the commands of docs/deployments/installation.md
# Modules needed to mount the virtio root disk.
DISK_MODULES=(virtio/virtio_ring virtio/virtio virtio/virtio_pci_legacy_dev virtio/virtio_pci_modern_dev
  virtio/virtio_pci block/virtio_blk)
IMAGE_SIZE=4G # sparse
. "$HERE/../common.sh"

mirror() {
  # shellcheck disable=SC2016 # apt expands it
  apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Component: main' | head -n 1
}

die() { # MESSAGE
  echo "guest.sh: $1" >&2
  exit 1
}

packages() {
  [ "$(id -u)" = 0 ] || die "the guest needs root"
  lock_cache "$CACHE"
  install_missing "$CACHE/apt.log" qemu-system-x86 seabios busybox-static mmdebstrap debian-archive-keyring \
    e2fsprogs kmod xz-utils
}

# Prints evictd's dependencies and the test tools needed in the guest.
python_packages() {
  "$PYTHON" - "$PROJECT/pyproject.toml" <<'PROGRAM'
import re, sys, tomllib
with open(sys.argv[1], "rb") as file:
    project = tomllib.load(file)
USED = ("pytest", "pytest-asyncio", "pytest-timeout", "hypothesis", "looptime", "blockbuster")
names = [re.match(r"[\w-]+", line)[0] for line in project["dependency-groups"]["dev"]]
missing = set(USED) - set(names)
assert not missing, f"not among the test tools: {missing}"
print("\n".join([*project["project"]["dependencies"], *USED]))
PROGRAM
}

# The directory name is a hash of all build inputs, so a stale image is never reused.
image() {
  local key directory
  lock_cache "$CACHE"
  key=$( (python_packages && cat "$PROJECT/constraints.txt" "$0" "$HERE/../common.sh" "$HERE"/inside/*) | sha256sum | cut -c 1-16)
  directory=$CACHE/$key
  if [ ! -d "$directory" ]; then
    [ "$(id -u)" = 0 ] || die "the image can only be built by root"
    [ "$(uname -m)" = x86_64 ] || die "the image can only be built on x86-64"
    rm -rf "$CACHE"/*.partial
    # Use a new shell, because `set -e` has no effect on the left side of `||`.
    "$0" make "$directory.partial" >"$CACHE/image.log" 2>&1 || { tail -n 40 "$CACHE/image.log" >&2; exit 1; }
    mv "$directory.partial" "$directory"
    prune_images "$key"
  fi
  touch "$directory"
  echo "$directory"
}

# Removes images that have been unused for a day.
prune_images() { # KEY
  find "$CACHE" -mindepth 1 -maxdepth 1 -type d ! -name "$1" -mmin +1440 -exec rm -rf {} +
}

make() { # DIRECTORY
  local root=$1/root
  mkdir -p "$1"
  python_packages >"$1/python.txt"
  system "$1" "$root"
  build_initrd "$1" "$root"
  install -m 755 "$HERE/inside/plain.sh" "$root/sbin/guest-plain"
  install -m 755 "$HERE/inside/job.sh" "$root/sbin/guest-job"
  install -m 644 "$HERE/inside/guest-job.service" "$root/etc/systemd/system/"
  ln -s ../guest-job.service "$root/etc/systemd/system/multi-user.target.wants/"
  : >"$root/etc/fstab"
  truncate -s "$IMAGE_SIZE" "$1/root.ext4"
  mkfs.ext4 -q -F -d "$root" "$1/root.ext4"
  rm -rf "$root" "$1/python"
}

# Installs Debian with a kernel, engines and Python packages. Scenarios start services as needed.
# A directory of wheels stands in for the package index.
system() { # DIRECTORY ROOT
  local index
  index=${PIP_INDEX_URL:-$("$PYTHON" -m pip config get global.index-url 2>/dev/null || true)}
  cp "$PROJECT/constraints.txt" "$1/constraints.txt"
  fetch_python "$1/python"
  cat >"$1/inside.sh" <<PROGRAM
set -eu
cd /tmp
kernel=\$(apt-cache depends $KERNEL | awk '/Depends:/ {print \$2; exit}')
apt-get -qq download "\$kernel"
dpkg-deb -x "\$kernel"_*.deb /
rm "\$kernel"_*.deb
depmod "\$(ls /lib/modules)"
ln -s /opt/python/bin/python3 /usr/local/bin/python3
export PATH=/usr/local/bin:\$PATH PIP_CERT=$TRUSTED ${index:+PIP_INDEX_URL=$index}
python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
  --no-cache-dir --constraint constraints.txt --requirement python.txt
python3 -m pip download --quiet --disable-pip-version-check --no-cache-dir --dest /var/cache/wheels \
  --constraint constraints.txt --requirement python.txt hatchling
printf '[global]\nno-index = true\nfind-links = /var/cache/wheels\n' >/etc/pip.conf
systemctl disable --quiet apparmor.service docker.service docker.socket containerd.service mosquitto.service \\
  podman.service podman.socket podman-auto-update.timer podman-restart.service podman-clean-transient.service
systemctl mask --quiet serial-getty@ttyS0.service getty@tty1.service
PROGRAM
  # Copy the host's CA bundle, since the package index may use a private CA.
  # shellcheck disable=SC2016 # the hook's shell expands it
  mmdebstrap --quiet --variant=minbase --mode=root --format=directory --include="$INCLUDED" \
    --aptopt='APT::Install-Recommends "0"' \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
    --dpkgopt='path-exclude=/usr/share/locale/*' \
    --customize-hook="copy-in $TRUSTED ${TRUSTED%/*}" \
    --customize-hook="copy-in $1/inside.sh $1/python.txt $1/constraints.txt /tmp" \
    --customize-hook="copy-in $1/python /opt" \
    --customize-hook='chroot "$1" sh /tmp/inside.sh' \
    "$RELEASE" "$2" "$(mirror)"
}

# Builds an initrd with busybox and the disk modules.
build_initrd() { # DIRECTORY ROOT
  local disk=$1/initial module found
  mkdir -p "$disk"/{bin,lib,proc,sys,dev,root}
  cp "$2"/boot/vmlinuz-* "$1/kernel"
  cp /bin/busybox "$disk/bin/"
  install -m 755 "$HERE/inside/initial.sh" "$disk/init"
  for module in "${DISK_MODULES[@]}"; do
    for found in "$2"/lib/modules/*/kernel/drivers/"$module".ko*; do
      case $found in
      *.xz) xz -dc "$found" >"$disk/lib/${module##*/}.ko" ;;
      *.ko) cp "$found" "$disk/lib/" ;;
      esac
    done
    echo "${module##*/}"
  done >"$disk/lib/order"
  (cd "$disk" && find . | busybox cpio -o -H newc | gzip -1) >"$1/initrd"
  rm -rf "$disk"
}

case ${1:-} in
packages | image) "$1" ;;
make) make "$2" ;;
*)
  sed -n '2,7p' "$0" >&2
  exit 2
  ;;
esac
