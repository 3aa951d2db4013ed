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
    const addressesIn = async (kind: "map" | "set", name: string): Promise<readonly string[]> => {
      if (!existsSync(join(statePath, "fabric"))) return [];
      const object = [kind, "inet", `muster-${key}-services`, name];
      const text = await run("nsenter", `--net=${join(statePath, "fabric")}`, "nft", "list", ...object);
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
      dispose: async () => {
        await last.overlay.leave();
        await close();
        await rig.dispose();
      },
    };
  });
