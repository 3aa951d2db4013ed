/** Machines that pull one layer from a slow registry, while the machine that downloads it loses power. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { pushLargeImage, throttleRegistry } from "./slow-registry.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const mebibyte = 1024 * 1024;

describe.skipIf(missing.length > 0)("layer sharing", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("share", 3);
  });
  afterAll(() => fleet?.down());

  async function received(machine: string, source: "registry" | "peer"): Promise<number> {
    const unix = join(fleet.dataDirectory(machine), "muster.sock");
    const text = await (await fetch("http://muster/metrics", { unix })).text();
    return Number(
      new RegExp(`^muster_image_received_bytes_total\\{.*source="${source}".*\\} (\\S+)`, "m").exec(
        text,
      )?.[1],
    );
  }

  test("one machine continues the download of a dead machine, and passes the layer on", async () => {
    const image = await pushLargeImage(fleet, 32, 1);
    await fleet.untilAllAlive();
    await throttleRegistry(fleet, 20);
    const first = fleet.on("n1", "image", "pull", image);
    await waitFor("n1 downloads the layer", async () => (await received("n1", "registry")) > mebibyte);
    const others = ["n2", "n3"];
    const pulls = Promise.all(others.map((machine) => fleet.on(machine, "image", "pull", image)));
    for (const machine of others)
      await waitFor(`${machine} has a piece`, async () => (await received(machine, "peer")) >= 4 * mebibyte);
    await fleet.lab("kill", "n1");
    await throttleRegistry(fleet, 1_000);
    expect(await pulls).toMatchObject([{ code: 0 }, { code: 0 }]);
    expect((await received("n2", "registry")) + (await received("n3", "registry"))).toBeLessThan(
      29 * mebibyte,
    );
    await first;
  });
});
