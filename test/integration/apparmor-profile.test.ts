import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { AppArmor, appArmorDefaults } from "../../src/adapters/runtimes/oci/security/apparmor.ts";
import { canRun } from "./machine-needs.ts";
import { makeOciRig, silentLogger } from "./oci-rig.ts";

test.if(canRun("the AppArmor profile", ["apparmor_parser"]))(
  "apparmor_parser accepts the container profile",
  async () => {
    const complaints: unknown[] = [];
    const log = { ...silentLogger, warn: (_message: string, fields: unknown) => complaints.push(fields) };
    const rig = makeOciRig();
    try {
      const enabled = join(rig.directory, "enabled");
      writeFileSync(enabled, "Y\n");
      const parser = [...appArmorDefaults.parser, "--skip-kernel-load"] as const;
      const appArmor = new AppArmor({ log }, { ...appArmorDefaults, enabled, parser });
      const loaded = await appArmor.profileFor(rig.spec("web", ["/bin/true"]), []);
      expect([loaded, complaints]).toEqual(["muster-container", []]);
    } finally {
      await rig.dispose();
    }
  },
);
