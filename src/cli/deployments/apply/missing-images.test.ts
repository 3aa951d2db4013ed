/** Tests of `apply`, `plan` and `run` with an image that the registry lacks. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { defined } from "../../../model/assert.ts";
import { ImageError } from "../../../ports/image-store.ts";

let node: MemoryNode;
const refusal =
  "default/web: there is no image web:typo in its registry, and none is loaded for this namespace";
const apply = (manifest: string) => node.muster("apply -f -", manifest);
const names = async (): Promise<readonly string[]> =>
  (await new MusterClient(node.socketPath).deployments(undefined)).map(({ name }) => name);

/** Lets the registry reject every request. */
function rejecting(code: "not-found" | "unauthorized"): Disposable {
  return spyOn(node.world.registry, "pull").mockImplementation((reference) => {
    throw new ImageError(code, { code, reference });
  });
}

beforeEach(async () => {
  node = await createMemoryNode({ nodes: 3 });
});
afterEach(() => node.close());

test.each([
  ["apply", "a service", "{name: web, image: 'web:typo'}"],
  ["plan", "a service", "{name: web, image: 'web:typo'}"],
  ["apply", "a job", "{name: web, image: 'web:typo', job: {tries: 1}}"],
  ["apply", "an init container", "{name: web, image: web, initContainers: [{name: a, image: 'web:typo'}]}"],
])("%s refuses all deployments if %s has a missing image", async (command, _, manifest) => {
  const { code, errors } = await node.muster(`${command} -f -`, `{name: db, image: web}\n---\n${manifest}`);
  expect([code, await names()]).toEqual([1, []]);
  expect(errors).toContain(refusal);
  expect(errors).toContain("check the name and the tag, or push the image");
});

test("apply refuses a Kubernetes workload with a missing image", async () => {
  const pod = "{metadata: {labels: {a: b}}, spec: {containers: [{name: web, image: 'web:typo'}]}}";
  const spec = `{selector: {matchLabels: {a: b}}, template: ${pod}}`;
  const { errors } = await apply(
    `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: ${spec}}`,
  );
  expect([errors, await names()]).toEqual([expect.stringContaining(refusal), []]);
});

test("run refuses a missing image, also while a machine is dead", async () => {
  node.world.powerOff(node.world.node(3));
  await waitFor("the loss", async () => (await node.muster("nodes")).out.includes("dead"));
  const { code, errors } = await node.muster("run web:typo --name web");
  expect([code, errors, await names()]).toEqual([1, expect.stringContaining(refusal), []]);
});

test("an update to a missing image is refused, and each image is read once", async () => {
  await apply("{name: web, image: web}");
  using reads = spyOn(MusterClient.prototype, "imagePorts");
  expect((await apply("{name: web, image: 'web:typo'}")).errors).toContain(refusal);
  expect((await node.muster("apply -f -", "{name: web, image: web, replicas: 2}")).code).toBe(0);
  expect(reads.mock.calls).toEqual([["web:typo", "default"]]);
});

test("an image that only another machine has is accepted", async () => {
  const { images } = defined(node.world.node(3).agent, "an agent");
  await Array.fromAsync(images.pull("deaf", { pull: "missing" }));
  using _ = rejecting("not-found");
  expect((await apply("{name: web, image: deaf}")).code).toBe(0);
});

test("a missing login, an unreachable registry and waitForImage refuse nothing", async () => {
  expect((await apply("{name: a, image: 'web:typo', job: {waitForImage: true}}")).code).toBe(0);
  node.world.registry.isReachable = false;
  expect((await apply("{name: b, image: 'web:typo'}")).code).toBe(0);
  using _ = rejecting("unauthorized");
  expect((await apply("{name: c, image: 'web:typo'}")).code).toBe(0);
});
