#!/usr/bin/env bash
# Starts the programs of a replicated volume without Muster, in a lab machine. They end with the machine.
# Usage: manual-stack.sh secondary|primary DIRECTORY SECONDARY_ADDRESS BYTES. Start the secondary first.
set -euo pipefail
role=$1 address=$3 bytes=$4
cd "$2"
exec >>log 2>&1

# Runs a program with the CPU priority that the agent would give it.
prioritized() {
  exec setsid sh -c 'renice -n -15 -p $$; echo -15 >/proc/self/autogroup; exec "$@"' sh "$@"
}

until_exists() {
  until [ -e "$1" ]; do
    kill -0 $!
    sleep 0.05
  done
}

fallocate -l "$bytes" "$role.img"
truncate -s $((16 * bytes)) "$role.img"
mkfs.ext4 -F -b 4096 -m 0 -E nodiscard,assume_storage_prezeroed=1 "$role.img" $((bytes / 4096))
disk=(--blockdev "file,node-name=disk,filename=$role.img,cache.direct=on,aio=native" --pidfile "$role.pid")

if [ "$role" = secondary ]; then
  echo "qemu:$(openssl rand -hex 32)" >keys.psk
  openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out dh-params.pem
  prioritized qemu-storage-daemon "${disk[@]}" --object tls-creds-psk,id=tls,endpoint=server,dir=. \
    --nbd-server "addr.type=inet,addr.host=$address,addr.port=20809,tls-creds=tls" \
    --export nbd,id=e,node-name=disk,name=v,writable=on &
  until_exists secondary.pid
  exit
fi

prioritized socat -b 262144 UNIX-LISTEN:link,unlink-close=0 "TCP:$address:20809,nodelay" &
until_exists link
no_reads=inject-error.0.event=none,inject-error.0.iotype=read,inject-error.0.errno=5
no_status=inject-error.1.event=none,inject-error.1.iotype=block-status,inject-error.1.errno=5
prioritized qemu-storage-daemon "${disk[@]}" --object tls-creds-psk,id=tls,endpoint=client,dir=. \
  --blockdev nbd,node-name=link,server.type=unix,server.path=link,export=v,tls-creds=tls,reconnect-delay=1000000 \
  --blockdev raw,node-name=remote,file=link \
  --blockdev "blkdebug,node-name=noread,image=remote,$no_reads,$no_status" \
  --blockdev quorum,node-name=top,vote-threshold=2,read-pattern=fifo,children.0=disk,children.1=noread \
  --nbd-server addr.type=unix,addr.path=top --export nbd,id=e,node-name=top,name=v,writable=on &
until_exists primary.pid
touch device
prioritized nbdfuse -C 1 -P nbdfuse.pid device 'nbd+unix:///v?socket=top' &
until_exists nbdfuse.pid
stat device
loop=$(losetup --find --show --direct-io=on --sector-size 4096 device)
# The kernel defers this until the unmount.
trap 'losetup --detach "$loop"' EXIT
mount -o noatime,errors=remount-ro "$loop" volume
chmod 777 volume
