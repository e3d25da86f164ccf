#!/bin/bash
# Runs containerd and a kubelet. Only for the QEMU guest: a kubelet changes sysctls and cgroups.
set -eu
grep -q guest.init= /proc/cmdline
cd /job/node
modprobe virtio_net
ip address add 10.0.2.15/24 dev eth0
ip link set eth0 up
echo "127.0.0.1 localhost guest" >/etc/hosts
mount --make-rshared /

# One image with a static busybox serves as both sandbox and workload.
tar -cf layer.tar busybox
cat >image.json <<END
{"architecture": "amd64", "os": "linux", "config": {"Entrypoint": ["/busybox", "sleep", "1d"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d ' ' -f 1)"]}}
END
echo '[{"Config": "image.json", "RepoTags": ["localhost/busybox:lab"], "Layers": ["layer.tar"]}]' >manifest.json
tar -cf image.tar manifest.json image.json layer.tar
cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/busybox:lab"
END
containerd --config containerd.toml --log-level error &
until ctr --namespace k8s.io images import image.tar; do sleep 1; done

exec /job/kubelet --config=kubelet.json --kubeconfig=kubelet.kubeconfig \
  --hostname-override="$1" --node-ip=10.0.2.15
