import { existsSync } from "node:fs";
import { join } from "node:path";
import { makeFabricRig, openNetwork, run } from "../integration/fabric-rig.ts";
import { canRun, networkPrograms } from "../integration/machine-needs.ts";
import { runOverlaySuite } from "./overlay-suite.ts";

if (canRun("overlay contract: host", networkPrograms))
  runOverlaySuite("host", async () => {
    const rig = await makeFabricRig();
    const { key, statePath } = rig.options;
    let last = openNetwork(rig.options);
    const close = async (): Promise<void> => {
      await last.fabric.close();
    };
    const list = async (kind: "map" | "set", name: string): Promise<string> => {
      if (!existsSync(join(statePath, "fabric"))) return "";
      const object = [kind, "inet", `muster-${key}-services`, name];
      return run("nsenter", `--net=${join(statePath, "fabric")}`, "nft", "-n", "list", ...object);
    };
    const addressesIn = async (kind: "map" | "set", name: string): Promise<readonly string[]> => {
      const text = await list(kind, name);
      return text.match(/\d+\.\d+\.\d+\.\d+/g)?.toSorted() ?? [];
    };
    return {
      overlay: last.overlay,
      reopen: async () => {
        await close();
        last = openNetwork(rig.options);
        return last.overlay;
      },
      routedAddresses: () => addressesIn("map", "service_count4"),
      waitingAddresses: () => addressesIn("set", "service_waiting4"),
      mappedPorts: async () =>
        [...(await list("map", "alias_target")).matchAll(/([\d.]+) \. (\d+) \. (\d+) \. \w+ : (\d+)/g)]
          .map(
            ([, address, protocol, port, target]) =>
              `${address} ${protocol === "6" ? "tcp" : "udp"} ${port} ${target}`,
          )
          .toSorted(),
      dispose: async () => {
        await last.overlay.leave();
        await close();
        await rig.dispose();
      },
    };
  });
