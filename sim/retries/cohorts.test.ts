/** Repeated requests for deployments, stores and documents that the leader's table alone does not recognize. */
import { expect, test } from "bun:test";
import { tombstoneRequestsMax } from "../../src/model/cohort/cohort-record.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { key } from "../storage/one-volume.ts";
import { ApiFleet, call, declare, specOf } from "./harness.ts";

const user = declare(
  specOf("web", { template: singleContainer({ image: "web", env: { WORD: { from: "word" } } }) }),
);
const setSecret = (content: string) =>
  call("PUT /v1/secrets/:namespace", { key, body: { name: "word", content } });

const kinds = {
  deployment: {
    put: (text: string) => declare(specOf(`web:${text}`)),
    remove: call("DELETE /v1/deployments/:namespace/:name", { key }),
  },
  store: {
    put: (text: string) =>
      call("PUT /v1/stores/:namespace/:name/values/:key", {
        key: { ...key, key: "a" },
        query: {},
        content: Buffer.from(text),
      }),
    remove: call("DELETE /v1/stores/:namespace/:name", { key }),
  },
  document: {
    put: (text: string) =>
      call("PUT /v1/documents/:namespace/:name", { key, query: {}, content: Buffer.from(text) }),
    remove: call("DELETE /v1/documents/:namespace/:name", { key }),
  },
};

test.each(
  Object.entries(kinds).flatMap(([kind, calls]) => [1, 5].map((nodes) => [kind, nodes, calls] as const)),
)("a repeat changes no successor of a deleted %s in a fleet of %d", async (kind, nodes, { put, remove }) => {
  await using fleet = await ApiFleet.start({ nodes });
  await fleet.accepted(put("a"), { id: "put" });
  await fleet.accepted(remove, { id: "remove" });
  const isHarmless = async (): Promise<void> => {
    const before = await fleet.state();
    for (const node of fleet.world.live) {
      const { problem } = (await fleet.send(put("a"), { id: "put", node })).body;
      expect(problem).toMatchObject({
        code: "not-found",
        message: expect.stringContaining("Idempotency-Key"),
      });
      await fleet.send(remove, { id: "remove", node });
    }
    expect(await fleet.state()).toBe(before);
  };
  if (kind !== "deployment") await isHarmless();
  for (const change of [put("b"), remove, put("c")]) {
    await fleet.accepted(change);
    if (kind !== "deployment" || change !== remove) await isHarmless();
  }
});

test("a repeated declaration creates a deleted deployment again, and only once", async () => {
  await using fleet = await ApiFleet.start();
  const { put, remove } = kinds.deployment;
  await fleet.accepted(put("a"), { id: "put" });
  await fleet.accepted(remove);
  await fleet.state();
  const recreated = await fleet.accepted(put("a"), { id: "put" });
  await fleet.accepted(put("b"));
  const before = await fleet.state();
  expect(await fleet.send(put("a"), { id: "put" })).toEqual(recreated);
  expect(await fleet.state()).toBe(before);
});

test.each(Object.entries(kinds))(
  "concurrent requests with one key create a %s once",
  async (_kind, { put }) => {
    await using fleet = await ApiFleet.start();
    await fleet.world.run(2_000);
    const sent = fleet.world.live.map((node) => fleet.begin(put("a"), { id: "put", node }));
    const replies = await fleet.settle(Promise.all(sent));
    const repeated = await fleet.accepted(put("a"), { id: "put" });
    for (const { body } of replies) expect({ ...body, notes: [] }).toEqual({ ...repeated.body, notes: [] });
  },
);

test("concurrent requests with one key start one run of a job", async () => {
  await using fleet = await ApiFleet.start();
  const job = {
    schedule: "@yearly",
    timeZone: "UTC",
    tries: 1,
    overlap: "replace",
    completions: 1,
    parallel: 1,
  } as const;
  const template = singleContainer({ image: "web" }, { restart: "never" });
  await fleet.accepted(declare(specOf("web", { job, template })));
  await fleet.state();
  const begin = call("POST /v1/deployments/:namespace/:name/runs", { key });
  await fleet.settle(Promise.all(fleet.world.live.map((node) => fleet.begin(begin, { id: "run", node }))));
  await fleet.state();
  const listed = await fleet.accepted(call("GET /v1/deployments/:namespace/:name/runs", { key }));
  expect(listed.body["runs"]).toHaveLength(1);
});

test("the deliveries of a secret push no key out of a tombstone", async () => {
  await using fleet = await ApiFleet.start({ nodes: 1 });
  await fleet.accepted(setSecret("first"));
  await fleet.accepted(user, { id: "declare" });
  for (let count = 0; count < tombstoneRequestsMax; count++) await fleet.accepted(setSecret(`${count}`));
  await fleet.accepted(kinds.deployment.remove);
  await fleet.state();
  await fleet.accepted(kinds.deployment.put("successor"));
  expect((await fleet.send(user, { id: "declare" })).status).toBe(404);
});

test("a repeat that a quota or a missing secret would now refuse gets its first response", async () => {
  await using fleet = await ApiFleet.start();
  const scale = (replicas: number) =>
    call("PUT /v1/deployments/:namespace/:name/scale", { key, body: { replicas } });
  await fleet.accepted(setSecret("a"));
  const declared = await fleet.accepted(user, { id: "declare" });
  const scaled = await fleet.accepted(scale(3), { id: "scale" });
  await fleet.accepted(declare(specOf("web")));
  await fleet.accepted(call("DELETE /v1/secrets/:namespace", { key, query: { name: "word" } }));
  await fleet.accepted(call("PUT /v1/namespaces", { body: { name: key.namespace, quota: { replicas: 2 } } }));
  await fleet.state();
  expect((await fleet.send(scale(3))).body.problem?.code).toBe("over-quota");
  expect(await fleet.send(scale(3), { id: "scale" })).toEqual(scaled);
  expect(await fleet.send(user, { id: "declare" })).toEqual(declared);
});
