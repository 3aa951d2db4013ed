/** Updates of deployments with replicated volumes to an image that does not exist. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../test/unchecked-images.ts";
import { defined } from "../../src/model/assert.ts";
import { StandbyImages } from "../../src/node/promises/admission/standby-images.ts";
import { muster } from "./command-line.ts";
import { bootWorld, closeWorld, world } from "./harness.ts";

afterEach(() => mock.restore());
afterEach(closeWorld);

const replicas = () => world.running().filter(({ deployment }) => deployment.endsWith("db"));

test.each([
  ["its own volume", "copies: 2\nmounts: [data:/data]"],
  [
    "a shared volume",
    "mounts: [{ volume: data, target: /data, shared: true }]\n---\nvolume: data\ncopies: 2",
  ],
])(
  "during a blocked update of a deployment with %s, the secondary is ready for the old version",
  async (_, rest) => {
    using _unchecked = uncheckedImages();
    await bootWorld({ seed: 1, nodes: 3 });
    const keep = spyOn(StandbyImages.prototype, "keep");
    for (const image of ["web", "web:typo"]) {
      const { code, errors } = await muster("apply -f -", `name: db\nimage: ${image}\n${rest}`);
      expect(code, errors).toBe(0);
      await world.run(image === "web" ? 15_000 : 2_000);
    }
    const { out, errors } = await muster("ps");
    expect(out + errors).toContain("there is no image web:typo");
    expect(out + errors).not.toContain("cannot take over");
    expect(
      keep.mock.contexts.flatMap((one) => (one instanceof StandbyImages ? one.references() : [])),
    ).toContain("web");
    world.powerOff(defined(replicas()[0], "a replica").node);
    await world.run(20_000);
    expect(replicas()).toHaveLength(1);
  },
);
