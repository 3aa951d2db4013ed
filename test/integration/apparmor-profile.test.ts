import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AppArmor, appArmorDefaults } from "../../src/adapters/runtimes/oci/security/apparmor.ts";
import { mustRun } from "../e2e/binary.ts";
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

test.if(canRun("the AppArmor profile", ["apparmor_parser"]))(
  "the denials of AF_ALG and AF_VSOCK reach a mainline kernel, also if parser.conf pins no features",
  async () => {
    const rig = makeOciRig();
    try {
      const at = (name: string): string => join(rig.directory, name);
      writeFileSync(at("enabled"), "Y\n");
      // Only Ubuntu's kernels have the feature `network`. Others have only `network_v8`.
      const features = readFileSync("/etc/apparmor.d/abi/3.0", "utf8").replace(/^network /m, "unknown ");
      writeFileSync(at("features"), features);
      const options = {
        enabled: at("enabled"),
        profiles: at("none"),
        parser: ["sh", "-c", 'cat >"$0"', at("profile")],
      } as const;
      await new AppArmor({ log: silentLogger }, options).profileFor(rig.spec("web", ["/bin/true"]), []);
      const compile = (without: string): Promise<string> =>
        mustRun([
          ...["bash", "-o", "pipefail", "-c"],
          `sed 's/deny network ${without},//' "$0" | apparmor_parser --config-file /dev/null -QKS --kernel-features "$1" | sha256sum`,
          ...[at("profile"), at("features")],
        ]);
      expect(new Set(await Promise.all(["nothing", "alg", "vsock"].map(compile))).size).toBe(3);
    } finally {
      await rig.dispose();
    }
  },
);
