/** Repeated requests for secrets, with races and faults. */
import { expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { configStoreName } from "../../src/model/storage/config.ts";
import { isStore } from "../../src/model/storage/store.ts";
import { ConfigValues } from "../../src/node/configs/config-values.ts";
import { DeploymentRequests } from "../../src/node/requests/deployments/deployment-requests.ts";
import { key } from "../storage/one-volume.ts";
import type { SimulatedNode } from "../world/world.ts";
import { ApiFleet, call, declare, specOf } from "./harness.ts";

const set = (content: string, more: { readonly name?: string; readonly again?: boolean } = {}) =>
  call("PUT /v1/secrets/:namespace", { key, body: { name: "word", content, ...more } });
const remove = call("DELETE /v1/secrets/:namespace", { key, query: { name: "word" } });
const undo = call("POST /v1/secrets/:namespace/undo", { key, body: { name: "word" } });
const first = { id: "first" };

const storeOn = ({ agent }: SimulatedNode) => agent?.cohorts().find(({ record }) => isStore(record));

function leaderOf({ world }: ApiFleet): SimulatedNode {
  return defined(
    world.live.find((node) => storeOn(node)?.isLeader),
    "the store's leader",
  );
}

/** Returns the keys in the leader's store, such as `word@1`. */
function stored(fleet: ApiFleet): readonly string[] {
  return storeOn(leaderOf(fleet))?.state?.store?.values.map((value) => value.key) ?? [];
}

test.each([1, 2, 5])("a repeat brings no removed secret back in a fleet of %d", async (nodes) => {
  await using fleet = await ApiFleet.start({ nodes });
  const created = await fleet.accepted(set("a"), first);
  await fleet.accepted(set("b"));
  const undone = await fleet.accepted(undo, { id: "undo" });
  await fleet.accepted(remove);
  for (const node of fleet.world.live) {
    expect(await fleet.send(set("a"), { ...first, node })).toEqual(created);
    expect(await fleet.send(undo, { id: "undo", node })).toEqual(undone);
  }
  expect(stored(fleet)).toEqual([]);
});

test("the repeat of a request that changed nothing leaves a later content", async () => {
  await using fleet = await ApiFleet.start();
  await fleet.accepted(set("a"));
  const unchanged = await fleet.accepted(set("a"), first);
  expect(unchanged.body).toMatchObject({ version: 1, changed: false });
  await fleet.accepted(set("b"));
  expect(await fleet.send(set("a"), first)).toEqual(unchanged);
  expect(stored(fleet)).toEqual(["word@1", "word@2"]);
});

test("a used key is refused with other content, and is new for another name, another user or after a refusal", async () => {
  await using fleet = await ApiFleet.start();
  expect((await fleet.send(undo, first)).status).toBe(404);
  await fleet.accepted(set("a"), first);
  expect((await fleet.send(set("b"), first)).body.problem?.code).toBe("invalid-request");
  await fleet.accepted(set("a", { name: "other" }), first);
  await fleet.accepted(set("b"), { ...first, caller: { name: "eve", role: "editor" } });
  await fleet.accepted(undo, first);
  expect(stored(fleet)).toEqual(["other@1", "word@1", "word@2", "word@3"]);
});

test.each([1, 2, 3])("seed %d: concurrent requests create one version for each key", async (seed) => {
  await using fleet = await ApiFleet.start({ seed });
  await fleet.accepted(set("start"));
  const sendTo = (id: string) =>
    fleet.world.live.map((node) => fleet.begin(set(id, { again: true }), { id, node }));
  const replies = await fleet.settle(Promise.all(["a", "b", "c"].map((id) => Promise.all(sendTo(id)))));
  const versions = replies.flatMap((same) => [...new Set(same.map(({ body }) => body["version"]))]);
  expect(versions.map(Number).toSorted((a, b) => a - b)).toEqual([2, 3, 4]);
  expect(stored(fleet)).toHaveLength(4);
});

test("a duplicate of a removal that is delayed after its check spares a new secret", async () => {
  await using fleet = await ApiFleet.start();
  await fleet.accepted(set("a"));
  await fleet.accepted(set("b"));
  const resumed = Promise.withResolvers<void>();
  const send: ConfigValues["remove"] = Reflect.get(ConfigValues.prototype, "remove");
  using delay = spyOn(ConfigValues.prototype, "remove").mockImplementationOnce(function (
    this: ConfigValues,
    ...args
  ) {
    return resumed.promise.then(() => send.apply(this, args));
  });
  const delayed = fleet.begin(remove, first);
  expect(await fleet.world.until(() => delay.mock.calls.length > 0, 5_000)).toBe(true);
  await fleet.accepted(remove, first);
  await fleet.accepted(set("c"));
  await fleet.accepted(set("d"));
  resumed.resolve();
  expect((await fleet.settle(delayed)).status).toBe(200);
  expect(stored(fleet)).toEqual(["word@1", "word@2"]);
});

test("a key outlasts an election, a power cut of all machines and a recovery", async () => {
  await using fleet = await ApiFleet.start();
  const { world } = fleet;
  const response = await fleet.accepted(set("a"), first);
  await fleet.accepted(set("b"));
  const isRecognized = async (): Promise<void> => {
    await world.run(15_000);
    expect(await fleet.send(set("a"), first)).toEqual(response);
    expect(stored(fleet)).toEqual(["word@1", "word@2"]);
  };
  await fleet.state();
  world.powerOff(leaderOf(fleet));
  await isRecognized();
  for (const node of world.live) world.powerOff(node);
  await fleet.settle(Promise.all(world.nodes.map((node) => world.startAgent(node))));
  await isRecognized();
  for (const node of world.live.slice(1)) world.destroy(node);
  await world.run(20_000);
  const store = { ...key, name: configStoreName };
  await fleet.accepted(
    call("POST /v1/stores/:namespace/:name/recovery", { key: store, body: { lostAreOff: true } }),
  );
  await isRecognized();
});

test("a repeat finishes a change and a removal whose agent was killed halfway", async () => {
  await using fleet = await ApiFleet.start();
  const { world } = fleet;
  await fleet.accepted(set("a"));
  await fleet.accepted(
    declare(specOf("web", { template: singleContainer({ image: "web", env: { WORD: { from: "word" } } }) })),
  );
  const killWhen = async (request: typeof remove, isHalfway: () => boolean): Promise<void> => {
    await fleet.state();
    const node = defined(
      world.live.find((one) => one !== leaderOf(fleet)),
      "a follower",
    );
    void fleet.begin(request, { ...first, node }).catch(() => undefined);
    expect(await world.until(isHalfway, 5_000, 0.05)).toBe(true);
    world.killAgent(node);
    await fleet.settle(world.startAgent(node));
    await world.run(5_000);
  };
  await killWhen(set("b"), () => stored(fleet).length === 2);
  expect((await fleet.accepted(set("b"), first)).body).toMatchObject({ version: 2, changed: true });
  expect((await fleet.volumes.view())?.spec.template.configs).toMatchObject([{ version: 2 }]);
  await fleet.volumes.delete();
  await killWhen(remove, () => stored(fleet).length === 1);
  expect(stored(fleet)).toEqual(["word@2"]);
  await fleet.accepted(remove, first);
  expect(stored(fleet)).toEqual([]);
});

test("an error after a version is stored does not claim that nothing has changed", async () => {
  await using fleet = await ApiFleet.start();
  await fleet.accepted(set("a"));
  using listing = spyOn(DeploymentRequests.prototype, "listAwaitingLeaders");
  listing.mockImplementation(async () => {
    if (!stored(fleet).includes("word@2")) return [];
    throw new ProblemError({ code: "internal", message: "the disk is full" });
  });
  const { body } = await fleet.send(set("b"), { node: leaderOf(fleet) });
  expect(stored(fleet)).toEqual(["word@1", "word@2"]);
  expect(body.problem).toMatchObject({ code: "internal", isOutcomeUnknown: true });
});
