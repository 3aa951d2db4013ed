/** Tests of the steps that must work on a full disk, so that a replica can keep running or move away. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { OverlayAddressesFile } from "../../src/adapters/fabrics/host/overlay-addresses.ts";
import { StoredPort } from "../../src/adapters/fabrics/host/wireguard/wireguard-port.ts";
import { programOutput, runProgram } from "../../src/linux/run-program.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

describe.if(canRun("a full disk", containerPrograms))("on a full disk", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;
  let disk: string;

  beforeEach(async () => {
    rig = makeOciRig();
    disk = rig.options.root;
    mkdirSync(disk, { recursive: true });
    await programOutput(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", disk]);
    runtime = rig.open();
  });
  afterEach(async () => {
    for (const { id } of await runtime.list()) await runtime.remove(id);
    await runtime.close();
    await programOutput(["umount", "--lazy", disk]);
    await rig.dispose();
  });

  async function fill(): Promise<void> {
    await runProgram(["cp", "/dev/zero", join(disk, "filler")]);
    expect(statfsSync(disk).bfree).toBe(0);
  }

  async function runUntilExit(script: string, more: Partial<ContainerSpec>) {
    await runtime.create({ ...rig.spec("one", ["/bin/sh", "-c", script]), ...more });
    await runtime.start("one");
    return waitFor("the container has exited", async () =>
      (await runtime.list()).find(({ phase }) => phase !== "running"),
    );
  }

  test("an exited container releases its volumes", async () => {
    const source = join(rig.directory, "volume");
    mkdirSync(source);
    await runUntilExit("true", {
      mounts: [{ kind: "bind", source, target: "/data", readOnly: false, mayHang: true }],
    });
    await fill();
    await runtime.releaseVolumes?.("one");
    expect(await runtime.copyOut("one", "/data").catch(String)).toContain("/data is not mounted");
  });

  test("a container that exceeds its disk limit is killed", async () => {
    await runUntilExit("cat /dev/zero >/big 2>&-; sleep 100000", { ephemeralBytes: 2 ** 20 });
    expect(await runtime.list()).not.toMatchObject([{ phase: "running" }]);
  });

  test("a new agent configures the overlay network with its earlier addresses and port", async () => {
    const place = { block: "10.208.4.0/23", machine: { ipv4: "10.208.4.1", ipv6: "fd00::1" }, networks: [] };
    const configure = (): void => {
      new OverlayAddressesFile(join(disk, "addresses")).set(place);
      new StoredPort(join(disk, "port")).choose(new Set());
    };
    configure();
    await fill();
    expect(configure).not.toThrow();
  });
});
