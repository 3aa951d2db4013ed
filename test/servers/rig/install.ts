/** Installs Muster on a rig's systems, and joins them into a fleet. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../../src/model/assert.ts";
import type { Rig } from "./rig.ts";
import { registryHost } from "./switch.ts";
import type { System } from "./system.ts";

/** Returns the shell blocks of the install tutorial, by their section's heading. */
export function tutorialBlocks(): ReadonlyMap<string, readonly string[]> {
  const page = readFileSync(join(import.meta.dir, "../../../docs/start/install.md"), "utf8");
  const sections = page.split(/^## /m).map((section) => {
    const blocks = [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = ""]) => block);
    return [section.slice(0, section.indexOf("\n")), blocks] as const;
  });
  return new Map(sections.filter(([, blocks]) => blocks.length > 0));
}

/** Enables ufw, with the tutorial's rules, and with rules for ssh and for `encryption: off`. */
export async function enableUfw(system: System): Promise<void> {
  const rules = defined(tutorialBlocks().get("Open the firewall")?.[0], "the tutorial's ufw rules");
  await system.ssh(`ufw allow 22/tcp\nufw allow 7441/udp\n${rules}ufw --force enable`);
}

/** Installs a package on a prepared system, with the rig's registry as the mirror of docker.io. Starts no agent. */
export async function installPackage(
  system: System,
  file: string,
  settings: Readonly<Record<string, unknown>> = {},
): Promise<void> {
  const registries = { plainHttpRegistries: [registryHost], registryMirrors: [`docker.io=${registryHost}`] };
  await system.ssh(`dpkg -i ${await system.upload(file)}`);
  await system.ssh(
    "install -d -m 700 /etc/muster; cat >/etc/muster/muster.yaml",
    // The systems share the host's kernel, which may lack WireGuard.
    JSON.stringify({ ...registries, encryption: "off", ...settings }),
  );
}

/** Enables the service on all systems, and waits until they form one fleet. */
export async function startFleet(rig: Rig): Promise<void> {
  const first = rig.system("n1");
  await first.ssh("systemctl enable --now muster");
  for (const system of rig.systems.slice(1)) {
    const token = await first.until("muster invite --token");
    await system.ssh("cat >>/etc/muster/muster.env; systemctl enable --now muster", `MUSTER_INVITE=${token}`);
  }
  await untilAllAlive(rig);
}

export async function untilAllAlive(rig: Rig): Promise<void> {
  await rig.each((system) =>
    system.until(`muster nodes | tee /dev/stderr | grep -cw alive | grep -x ${rig.systems.length}`),
  );
}
