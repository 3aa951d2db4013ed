/** Files that the agent writes only once must survive a power loss that follows at once. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { canRun } from "../integration/machine-needs.ts";
import { waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const isPossible =
  existsSync("/dev/loop-control") && canRun("power losses", [...missingTools(), "mkfs.ext4"]);

describe.skipIf(!isPossible)("a power loss on a lossy disk", () => {
  let fleet: Fleet;
  const read = (path: string): Promise<string> =>
    fleet.lab("exec", "n1", "--", "cat", join(fleet.dataDirectory("n1"), path));
  const reboot = async (): Promise<void> => {
    // An fsync of another file commits the journal, and with it the renames.
    await fleet.lab(
      "exec",
      "n1",
      "--",
      "dd",
      "if=/dev/zero",
      "count=1",
      "conv=fsync",
      `of=${fleet.dataDirectory("n1")}/other`,
    );
    await fleet.lab("kill", "n1");
    await fleet.lab("start", "n1");
    await fleet.untilAllAlive();
  };

  beforeAll(async () => {
    fleet = await Fleet.up("vpow", 2, { flags: ["--lossy-disks"] });
  });
  afterAll(async () => fleet?.down());

  test("keeps a new WireGuard key", async () => {
    const key = await waitFor("n1 has a key", () => read("network/wireguard").catch(() => undefined));
    await reboot();
    expect(await read("network/wireguard")).toBe(key);
  });

  test("keeps the image's files in a new volume", async () => {
    await fleet.text(
      "n1",
      "run",
      "--name=filled",
      "--volume=data:/etc",
      "--constraint=node=n1",
      "--wait",
      "--timeout=5m",
      fleet.image,
    );
    await reboot();
    expect(await read(`volumes/${deploymentIdOf("default", "filled")}/data/passwd`)).toStartWith("root:");
  });
});
