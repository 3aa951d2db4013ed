/** Reads of an image that the asked agent's own registry lacks. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { MemoryImageStore } from "../../src/adapters/images/memory-image-store.ts";
import { ImageError } from "../../src/ports/image-store.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";

beforeEach(() => bootWorld({ seed: 1, nodes: 3 }));
afterEach(closeWorld);

const reference = "web:typo";
const absent = new ImageError("absent", { code: "not-found", reference });
const summary = { exposedPorts: ["80/tcp"], volumes: [] };
const read = (namespaces?: readonly string[]): Promise<unknown> =>
  world.settle(
    agent()
      .images.summary(reference, namespaces)
      .catch((error: unknown) => error),
    20_000,
  );

test("an image is found if only the other machines can pull it", async () => {
  using _ = spyOn(MemoryImageStore.prototype, "summaryOf")
    .mockResolvedValue(summary)
    .mockRejectedValueOnce(absent);
  expect(await read()).toEqual(summary);
});

test("an image does not count as missing if another machine cannot reach its registry", async () => {
  using _ = spyOn(MemoryImageStore.prototype, "summaryOf")
    .mockRejectedValueOnce(absent)
    .mockRejectedValueOnce(new Error("no route"));
  expect(await read()).toMatchObject({ problem: { code: "unreachable" } });
});

test("each machine reads an image with the caller's namespaces", async () => {
  using reads = spyOn(MemoryImageStore.prototype, "summaryOf");
  expect(await read(["blog"])).toMatchObject({ problem: { code: "not-found" } });
  const asked = reads.mock.calls.map((call: readonly unknown[]) => call[2]);
  expect(asked).toEqual([["blog"], ["blog"], ["blog"], ["blog"]]);
});
