/**
 * The guest's first process. The script loads the kernel modules in /m, links the serial ports by name in /p,
 * prints `ready` on the port `control`, and then runs the shell commands that arrive there.
 */
export const guestInit: string = `#!/bin/busybox sh
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
for module in /m/*; do insmod $module; done
until [ -e /p/control ]; do
  for port in /sys/class/virtio-ports/*; do
    read -r name <$port/name && ln -sf /dev/\${port##*/} /p/$name
  done 2>&-
done
exec 3<>/p/control
echo ready >&3
exec sh <&3 >&3 2>&3 3>&-
`;

/** The empty directories of the guest's initial file system. */
export const guestDirectories: readonly string[] = "proc sys dev run tmp p b s v lower rw root".split(" ");
