/** Tests of CNI plugins alongside the node's own network: the replica's interfaces and the plugins' state. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readCniNetwork } from "../../src/adapters/fabrics/cni/cni-network.ts";
import { FabricError } from "../../src/ports/fabric.ts";
import { waitFor } from "../wait-for.ts";
import { cniDirectory, cniPrograms, makeCniFabric } from "./cni-rig.ts";
import { makeFabricRig, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

describe.if(canRun("CNI plugins", [...networkPrograms, ...cniPrograms]))("CNI plugins", () => {
  let rig: FabricRig;
  let directory = "";
  beforeEach(async () => {
    rig = await makeFabricRig();
    directory = mkdtempSync(join(tmpdir(), "muster-cni-"));
  });
  afterEach(async () => {
    await rig.dispose();
    rmSync(directory, { recursive: true });
  });

  const spec = (id: string, last: number) => ({
    id,
    owner: `shop/${id}`,
    ipv6: `fd12:3456:789a:bcde:f012:3456:0:${last}`,
    ports: [],
  });
  const leases = (): string[] => {
    const path = join(directory, "leases", "lan");
    return existsSync(path) ? readdirSync(path).filter((name) => name.startsWith("10.88.")) : [];
  };

  test("a replica gets an additional CNI interface and reaches other replicas through it", async () => {
    const fabric = makeCniFabric(rig.fabric, directory);
    const [a, b] = await Promise.all([fabric.attach(spec("a", 1)), fabric.attach(spec("b", 2))]);
    const show = (namespace: string) =>
      run("nsenter", `--net=${namespace}`, "ip", "-4", "-o", "address", "show", "dev", "net1");
    const [, address = ""] = /inet (10\.88\.0\.\d+)/.exec(await show(b.networkNamespace)) ?? [];
    expect(leases()).toContain(address);
    await run(
      "nsenter",
      `--net=${a.networkNamespace}`,
      "busybox",
      "ping",
      "-c",
      "1",
      "-W",
      "120",
      "-I",
      "net1",
      address,
    );
    await fabric.detach("a");
    await fabric.detach("b");
    expect(leases()).toEqual([]);
  });

  test("the next agent releases the addresses of an endpoint lost in a power failure", async () => {
    await makeCniFabric(rig.fabric, directory).attach(spec("a", 1));
    expect(leases()).toHaveLength(1);
    await rig.losePower();
    expect(await makeCniFabric(rig.open(), directory).list()).toEqual([]);
    await waitFor("the address is released", async () => (leases().length === 0 ? true : undefined));
  });

  test("a plugin failure is reported and leaves nothing behind", async () => {
    const fabric = makeCniFabric(rig.fabric, directory);
    writeFileSync(join(directory, "leases"), "in the way");
    const error = await fabric.attach(spec("a", 1)).catch((failure: unknown) => failure);
    expect(error).toBeInstanceOf(FabricError);
    expect(String(error)).toContain("CNI plugin ptp, ADD: ");
    rmSync(join(directory, "leases"));
    await fabric.detach("a");
    expect(await fabric.list()).toEqual([]);
  });

  test("the newest supported CNI version is selected", () => {
    const path = join(directory, "versions.conflist");
    const list = { cniVersion: "0.4.0", cniVersions: ["1.0.0", "0.3.1", "7.0.0"], name: "lan" };
    writeFileSync(path, JSON.stringify({ ...list, plugins: [{ type: "ptp" }] }));
    expect(readCniNetwork(path, [cniDirectory])).toEqual({
      cniVersion: "1.0.0",
      name: "lan",
      plugins: [{ type: "ptp" }],
    });
  });

  test("the selected version is supported by every plugin, including IPAM plugins", () => {
    const path = join(directory, "versions.conflist");
    const answer = JSON.stringify({ cniVersion: "0.4.0", supportedVersions: ["0.3.1", "0.4.0"] });
    writeFileSync(join(directory, "old"), `#!/bin/sh\necho '${answer}'\n`, { mode: 0o755 });
    writeFileSync(join(directory, "mute"), "#!/bin/sh\nexit 1\n", { mode: 0o755 });
    const spoken = (...plugins: readonly object[]): string => {
      const cniVersions = ["0.4.0", "1.0.0", "1.1.0"];
      writeFileSync(path, JSON.stringify({ cniVersion: "1.1.0", cniVersions, name: "lan", plugins }));
      return readCniNetwork(path, [directory, cniDirectory]).cniVersion;
    };
    expect(spoken({ type: "ptp" }, { type: "old" })).toBe("0.4.0");
    expect(spoken({ type: "ptp", ipam: { type: "old" } })).toBe("0.4.0");
    expect(spoken({ type: "mute" })).toBe("1.1.0");
  });

  test("an invalid configuration list is rejected with the reason", () => {
    const path = join(directory, "bad.conflist");
    const reasonOf = (text: string): string => {
      writeFileSync(path, text);
      try {
        readCniNetwork(path, [cniDirectory]);
        return "";
      } catch (error) {
        return String(error);
      }
    };
    expect(reasonOf("{")).toContain(`${path} is not a valid CNI configuration list: `);
    const list = { cniVersion: "1.0.0", name: "lan", plugins: [{ type: "../sh" }] };
    expect(reasonOf(JSON.stringify(list))).toContain("plugins.0.type: ");
    expect(reasonOf(JSON.stringify({ ...list, plugins: [{ type: "nobody" }] }))).toContain(
      "the CNI plugin nobody was not found in /usr/lib/cni",
    );
  });
});
