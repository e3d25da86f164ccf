#!/bin/busybox sh
# The initrd's init: mounts the root disk and runs the program named by the guest.init parameter.
for command in mount umount insmod sleep cat switch_root; do
  /bin/busybox ln -s busybox "/bin/$command"
done
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
while read -r module; do
  [ ! -e "/lib/$module.ko" ] || insmod "/lib/$module.ko"
done </lib/order
for _ in $(/bin/busybox seq 200); do
  [ ! -b /dev/vda ] || break
  sleep 0.05
done
mount -t ext4 /dev/vda /root
# shellcheck disable=SC2013 # split into parameters
for word in $(cat /proc/cmdline); do
  case $word in guest.init=*) init=${word#guest.init=} ;; esac
done
mount --move /dev /root/dev
umount /sys
umount /proc
exec switch_root /root "$init"
