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
    return {
      overlay: last.overlay,
      reopen: async () => {
        await close();
        last = openNetwork(rig.options);
        return last.overlay;
      },
      routedAddresses: async () => {
        if (!existsSync(join(statePath, "fabric"))) return [];
        const map = ["inet", `muster-${key}-services`, "service_count4"];
        const text = await run("nsenter", `--net=${join(statePath, "fabric")}`, "nft", "list", "map", ...map);
        return [...text.matchAll(/(\d+\.\d+\.\d+\.\d+) :/g)].map(([, address = ""]) => address).toSorted();
      },
      dispose: async () => {
        await last.overlay.leave();
        await close();
        await rig.dispose();
      },
    };
  });
