/** The CSI contract, for the in-memory fake and for the gRPC adapter with a driver process. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { localCsiHost } from "../../src/adapters/csi/local-csi-host.ts";
import { MemoryCsiStorage } from "../../src/adapters/csi/memory-csi-storage.ts";
import { memoryCsiHost } from "../../src/adapters/csi/memory-csi.ts";
import { mountPoints } from "../../src/linux/mount-points.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import type { CsiHost } from "../../src/ports/csi.ts";
import { waitFor } from "../wait-for.ts";
import { csiSuite, failureOf, secrets } from "./csi-suite.ts";

describe("the in-memory fake", () => {
  const host = memoryCsiHost({ storage: new MemoryCsiStorage(), info: { nodeId: "n1" }, mounts: new Set() });
  csiSuite(() => host);
});

const isSkipped = process.getuid?.() !== 0 || !existsSync("/dev/loop-control");
if (isSkipped) console.log("skipped: the CSI driver needs root and loop devices");

describe.skipIf(isSkipped)("the gRPC adapter", () => {
  let directory: string;
  let host: CsiHost;
  let server: Bun.Subprocess;
  beforeAll(async () => {
    // The socket's path is longer than a socket address. A tmpfs keeps mkfs off a busy disk.
    directory = mkdtempSync(join("/dev/shm", `muster-csi-${"x".repeat(100)}`));
    host = localCsiHost(directory);
    const { sockets } = await host.prepare("disks");
    server = Bun.spawn(
      [process.execPath, join(import.meta.dir, "../csi/fake-driver.ts"), directory, secrets.key],
      {
        cwd: sockets,
        env: { ...process.env, CSI_ENDPOINT: "./csi.sock", CSI_NODE_NAME: "n1" },
      },
    );
    await waitFor("the driver listens", () => existsSync(join(sockets, "csi.sock")));
  });
  afterAll(async () => {
    server.kill();
    await server.exited;
    for (const { path } of mountPoints().toReversed())
      if (path.startsWith(`${directory}/`)) await runProgram(["umount", "--lazy", path]);
    rmSync(directory, { recursive: true });
  });

  csiSuite(() => host);

  test("an error that quotes a secret is redacted", async () => {
    const driver = await host.driver({ name: "disks" });
    expect(await failureOf(driver.delete("any", { key: "hunter2" }))).toMatchObject({
      message: "the CSI driver disks failed in DeleteVolume (PermissionDenied): wrong key ***",
    });
  });

  test("a driver whose controller socket is missing is not ready", async () => {
    const driver = await host.driver({ name: "disks", controller: "controller" });
    expect(await failureOf(driver.info())).toMatchObject({
      code: "unknown",
      message: "the CSI driver disks does not respond to Probe",
    });
  });
});
