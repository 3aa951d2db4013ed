/** The real ufw and Docker in a lab's machines, and the firewall advice of `doctor`. */
import { join } from "node:path";
import type { Finding } from "../../../src/doctor/finding.ts";
import type { TestDaemon } from "../../integration/test-daemon.ts";
import { binaryPath } from "../binary.ts";
import { startDaemon } from "../daemons.ts";
import { registryHost, type Fleet } from "../fleet.ts";

/** Debian's package, which scripts/system-tools.sh extracts. */
const ufwTree = join(import.meta.dir, "../../../.tools/ufw");

/** The path of ufw, for `canRun`. */
export const ufwProgram = join(ufwTree, "usr/sbin/ufw");

/** Overlays /etc and /usr with the package. All writes go to the machine's own /run. */
const mountUfw = `
  if [ ! -d /run/ufw ]; then
    mkdir -p /run/ufw/work /run/ufw/usr/lib
    cp -a "$0/etc" /run/ufw
    cp "$0"/usr/share/ufw/iptables/*.rules "$0/usr/share/ufw/ufw.conf" /run/ufw/etc/ufw
    cp -a "$0/lib/ufw" /run/ufw/usr/lib
  fi
  mount -t overlay -o lowerdir=/etc,upperdir=/run/ufw/etc,workdir=/run/ufw/work overlay /etc
  mount -t overlay -o "lowerdir=/run/ufw/usr:$0/usr:/usr" overlay /usr`;

/** Runs shell commands on a machine, in a mount namespace in which ufw is installed. */
export function withUfw(fleet: Fleet, machine: string, commands: readonly string[]): Promise<string> {
  const script = [mountUfw, ...commands].join("\n");
  return fleet.lab("exec", machine, "--", "unshare", "--mount", "sh", "-ec", script, ufwTree);
}

/** Returns the commands that `doctor` advises for the machine's firewall, which follow the first line of an advice. */
export async function firewallAdvice(fleet: Fleet, machine: string): Promise<readonly string[]> {
  const output = await fleet.lab("exec", machine, "--", "sh", "-c", '"$0" doctor --json || true', binaryPath);
  const { findings }: { findings: readonly Finding[] } = JSON.parse(output);
  return findings
    .filter(({ check }) => ["firewall", "arrivals"].includes(check))
    .flatMap(({ advice = "" }) => advice.split("\n").slice(1));
}

/** Starts Docker with its default bridge and iptables rules. */
export function startDocker(fleet: Fleet, machine: string): Promise<TestDaemon> {
  return startDaemon(fleet, machine, "docker", {
    bridge: "",
    iptables: true,
    "insecure-registries": [registryHost],
    "cgroup-parent": `/muster-${fleet.name}/${machine}/docker`,
  });
}
