/** Images that come from other machines, while the machine that has pulled them loses power. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { pushLargeImage, throttleRegistry } from "./slow-registry.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const mebibyte = 1024 * 1024;

describe.skipIf(missing.length > 0)("image sharing", () => {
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

  test("a single replica fails over to its standby copy after the registry has lost the image", async () => {
    await fleet.untilAllAlive();
    await fleet.text("n1", "run", fleet.image, "--name", "web", "--wait");
    const copies = async () => (await fleet.inspect("n1", "web")).imageCopies;
    await waitFor("the copy is ready", async () => (await copies())?.state === "ready");
    const [standby = "", holder = ""] = [(await copies())?.nodes[0], fleet.containers("web")[0]?.machine];
    expect(await fleet.text(standby, "image", "ls")).toMatch(/idle@sha256:.* in use, standby/);
    expect(await received(standby, "registry")).toBe(0);
    await rename(fleet.registryStorage, `${fleet.registryStorage}.gone`);
    await fleet.lab("kill", holder);
    await waitFor(
      "the standby runs the replica",
      async () => fleet.containers("web")[0]?.machine === standby,
    );
    await rename(`${fleet.registryStorage}.gone`, fleet.registryStorage);
    await fleet.lab("start", holder);
  });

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
