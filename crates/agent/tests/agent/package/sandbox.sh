#!/usr/bin/env bash
# sandbox.sh EMPTY-DIRECTORY PACKAGE SCRIPT
#
# Runs SCRIPT on an overlay of the root file system, whose changes are kept in memory. PACKAGE is available as /tmp/bruit.deb.
# The caller provides new mount, network and PID namespaces, so that no mount and no process outlives the script.
set -euo pipefail
scratch=$1 root=$1/root

mount -t tmpfs tmpfs "$scratch"
mkdir "$scratch"/{upper,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$scratch/upper,workdir=$scratch/work" "$root"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mount -t tmpfs tmpfs "$root/tmp"
cp "$2" "$root/tmp/bruit.deb"
cat "$3" >"$root/tmp/script"
PATH=$PATH:/usr/sbin:/sbin
ip link set lo up
exec chroot "$root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin bash /tmp/script
