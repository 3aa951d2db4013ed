/** Scripts that start an agent in the guest, deploy to it, and find its containers. */
import type { Guest } from "./guest.ts";

export const httpd = { command: ["httpd", "-f", "-p", "80", "-h", "/etc"], init: true };
export const get = "curl --fail --silent --show-error --max-time 20";
export const agentUrl = `${get} --unix-socket /var/lib/muster/muster.sock http://muster`;
export const api = `${agentUrl}/v1`;

/** Adds eth0, a name that labs and replicas use too, with 10.99.0.1 and a default route that leads nowhere. */
export const addAddress = `ip link add eth0 type veth peer name unused
ip address add 10.99.0.1/24 dev eth0
ip link set unused up
ip link set eth0 up
ip route add default via 10.99.0.254`;

/** Starts the package's service as the node n1, with the image busybox:1. The guest must have 10.99.0.1. */
export async function startService(guest: Guest): Promise<void> {
  await guest.text(`mkdir -p /etc/muster
    printf 'MUSTER_NAME=n1\\nMUSTER_ADVERTISE=10.99.0.1:7440\\n' >/etc/muster/muster.env
    systemctl enable --now muster`);
  await guest.until(`${api}/nodes`);
  await guest.text("muster image load image --name busybox:1");
}

/** Returns the command that applies a deployment of busybox:1. */
export function applyCommand(name: string, fields: object, apply = "muster apply --wait"): string {
  const manifest = { name, image: "busybox:1", pull: "never", ...fields };
  return `${apply} -f - <<'END'\n${JSON.stringify(manifest)}\nEND`;
}

/** Returns a shell pattern for the cgroup of a deployment's container. */
export function cgroupOf(name: string): string {
  return `/sys/fs/cgroup/system.slice/muster-*.scope/containers/${name}-0-*`;
}
