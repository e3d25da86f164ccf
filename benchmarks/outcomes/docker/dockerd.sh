#!/bin/bash
# Runs dockerd with the sandbox's cgroup as the root of every hierarchy: dockerd.sh CGROUP OPTION...
# Containers, Swarm tasks and build steps then get their usual cgroup names, inside the memory limit.
set -eu
cgroups=/sys/fs/cgroup

if [ "$1" != --in-namespace ]; then
  for hierarchy in "$cgroups"/*/; do
    mkdir -p "$hierarchy$1"
    for file in cpuset.cpus cpuset.mems; do # a cpuset is empty at first
      [ ! -e "$hierarchy$file" ] || cat "$hierarchy$file" >"$hierarchy$1/$file"
    done
    echo 0 >"$hierarchy$1/cgroup.procs"
  done
  exec unshare --cgroup --mount "$0" --in-namespace "${@:2}"
fi

# A hierarchy that is mounted in a cgroup namespace shows only that namespace's subtree.
mounts=$(grep -E "^\S+ $cgroups/\S+ cgroup2? " /proc/self/mounts)
umount --recursive "$cgroups"
mount -t tmpfs -o mode=755 tmpfs "$cgroups"
while read -r source directory type options _; do
  mkdir "$directory"
  mount -t "$type" -o "$options" "$source" "$directory"
done <<<"$mounts"

service=$cgroups/memory/system.slice/docker.service
mkdir -p "$service"
echo 0 >"$service/cgroup.procs"
exec dockerd "${@:2}"
