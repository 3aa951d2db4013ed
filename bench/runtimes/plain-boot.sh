#!/bin/bash
# The baseline of bench/runtimes.ts: boots a server in a microVM with QEMU and crun alone, and prints its first response.
# Run in new network and PID namespaces, in an empty directory. The parent directory has vmlinuz, initrd, root.erofs and config.json.
set -euo pipefail

truncate -s 1G rw
mkfs.ext4 -q -O ^has_journal rw
ip tuntap add tap0 mode tap vnet_hdr
ip address add 192.0.2.1/24 dev tap0
ip link set tap0 up
mkfifo control.in control.out stdout
exec 3<>control.in 4<>control.out 5<>stdout

ports=()
port() { ports+=(-chardev "$2,id=$1" -device "${3:-virtserialport},chardev=$1,name=$1"); }
port control pipe,path=control
for name in code stdout stderr; do port $name file,path=$name; done
for name in i0 o0 e0; do port $name socket,path=$name,server=on,wait=off; done
port t0 socket,path=t0,server=on,wait=off virtconsole
khz=$(awk '/MHz/ { printf "%d", $4 * 1000; exit }' /proc/cpuinfo)

qemu-system-x86_64 -M microvm,memory-backend=m -object memory-backend-ram,id=m,size=256M -m 256M \
  -accel tcg,tb-size=32 -cpu max -no-reboot -nodefaults -no-user-config -display none \
  -global virtio-mmio.force-legacy=false -device virtio-rng-device \
  -sandbox on,obsolete=deny,spawn=deny,resourcecontrol=deny \
  -kernel ../vmlinuz -initrd ../initrd -append "quiet panic=-1 reboot=t tsc_early_khz=$khz" \
  -drive id=r,file=../root.erofs,format=raw,if=none,readonly=on -device virtio-blk-device,drive=r,serial=root \
  -drive id=w,file=rw,format=raw,if=none,cache=unsafe -device virtio-blk-device,drive=w,serial=rw \
  -netdev tap,id=n,ifname=tap0,script=no,downscript=no -device virtio-net-device,netdev=n \
  -device virtio-serial-device,max_ports=16 "${ports[@]}" &

read -r -t 300 _ready <&4
echo "echo $(base64 -w0 ../config.json) | base64 -d >/b/config.json" >&3
cat >&3 <<'GUEST'
for disk in /sys/block/vd*; do read -r name <$disk/serial; ln -s /dev/${disk##*/} /p/$name; done
mount -t erofs -o ro /p/root /lower; mount -t ext4 /p/rw /rw; mkdir /rw/u /rw/w
mount -t overlay -o lowerdir=/lower,upperdir=/rw/u,workdir=/rw/w overlay /root
ip link set lo up; ip link set eth0 up; ip address add 192.0.2.2/24 dev eth0
crun run --no-pivot -b /b c </dev/null >/p/stdout 2>/p/stderr &
GUEST
read -r -t 300 _listening <&5
busybox wget -Y off -qO- http://192.0.2.2/
