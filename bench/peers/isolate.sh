#!/bin/bash
# Keeps a lab machine's daemons from changing the real machine. Runs in the lab machine, in a new cgroup namespace.
set -euo pipefail

# Each machine sees only its own cgroups, because Nomad and the kubelet use fixed paths.
hierarchies=$(findmnt --raw --noheadings --types cgroup,cgroup2 --output TARGET,FSTYPE,FS-OPTIONS | grep ^/sys/fs/cgroup)
while read -r path type options; do
  umount "$path"
  mount -t "$type" -o "$options" "$type" "$path"
done <<<"$hierarchies"

# The daemons write to these directories in addition to their data directories.
for path in /etc /opt /var/lib /var/log; do
  mkdir -p "/run/overlays$path"/{upper,work}
  mount -t overlay -o "lowerdir=$path,upperdir=/run/overlays$path/upper,workdir=/run/overlays$path/work" overlay "$path"
done
rm -f /etc/resolv.conf
echo "nameserver 127.0.0.1" >/etc/resolv.conf
echo "127.0.0.1 localhost $HOSTNAME" >/etc/hosts

# Only the settings of the network namespace stay writable. The kubelet requires these values, and gets plain files.
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
# No daemon loads an AppArmor profile into the kernel.
[ ! -d /sys/module/apparmor ] || mount -t tmpfs -o ro tmpfs /sys/module/apparmor
mount --make-rshared /
