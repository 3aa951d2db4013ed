/**
 * The guest's first process. The script loads the kernel modules in /m, prints `ready` on the serial port
 * `control`, and then runs the shell commands that arrive there. `${ports}N` is the device of port N.
 */
export const guestInit: string = `#!/bin/busybox sh
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
for module in /m/*; do insmod $module; done
until [ "$control" ]; do
  for port in /sys/class/virtio-ports/*; do
    read -r name <$port/name && [ "$name" = control ] && control=/dev/\${port##*/}
  done 2>&-
done
export ports=\${control%p*}p
exec 3<>$control
echo ready >&3
exec sh <&3 >&3 2>&3 3>&-
`;

/** The empty directories of the guest's initial file system. */
export const guestDirectories: readonly string[] = "proc sys dev run tmp b s v lower rw root".split(" ");
