/** The host fabric with a CNI network on top, as in an agent started with --cni-network. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { CniFabric } from "../../src/adapters/fabrics/cni/cni-fabric.ts";
import { readCniNetwork } from "../../src/adapters/fabrics/cni/cni-network.ts";
import { CniPlugins } from "../../src/adapters/fabrics/cni/cni-plugins.ts";
import type { HostFabric } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { quiet } from "./fabric-rig.ts";

/** The plugin directory of Debian's package. */
export const cniDirectory = "/usr/lib/cni";
export const cniPrograms = [join(cniDirectory, "ptp"), join(cniDirectory, "host-local")];

/** Addresses come from 10.88.0.0/24. Each allocated address has a file in `directory`/leases. */
export function makeCniFabric(fabric: HostFabric, directory: string): CniFabric {
  const path = join(directory, "lan.conflist");
  const ipam = {
    type: "host-local",
    dataDir: join(directory, "leases"),
    ranges: [[{ subnet: "10.88.0.0/24" }]],
  };
  const plugins = [{ type: "ptp", ipam, capabilities: { ips: true } }, { type: "tuning" }];
  writeFileSync(path, JSON.stringify({ cniVersion: "1.0.0", name: "lan", plugins }));
  const directories = [cniDirectory];
  return new CniFabric(
    { fabric, plugins: new CniPlugins(directories), log: quiet },
    { statePath: join(directory, "cni"), network: readCniNetwork(path, directories) },
  );
}
