#!/bin/bash
# Unpacks the job archive from the second disk, runs its `run` script and powers off.
# Console output goes to the first serial port, and test results to the second.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mkdir -p /job /tmp
mount -t tmpfs tmpfs /tmp
tar -xf /dev/vdb -C /job --no-same-owner
cd /job || exit
modprobe -a loop overlay
stty -F /dev/ttyS1 raw -echo
echo "guest: up after $(cut -d ' ' -f 1 /proc/uptime) s, kernel $(uname -r), process 1 is $(cat /proc/1/comm)"
echo "+cpu +io +memory +pids" >/sys/fs/cgroup/cgroup.subtree_control
bash ./run
echo "guest: the job ended with $?"
sync
echo o >/proc/sysrq-trigger
sleep 30
