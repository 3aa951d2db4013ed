/** Every writing route either applies a repeated request only once, or is an exception in the API reference. */
import { expect, test } from "bun:test";
import type { Route } from "../../src/api/routes.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { ConfigKind } from "../../src/model/storage/config.ts";
import { idempotent } from "../../src/server/requests/idempotency-key.ts";
import { endpoints } from "../../src/server/routes.ts";
import { key, plainSpec, replicatedSpec } from "../storage/one-volume.ts";
import { volume } from "../storage/shared-copies-harness.ts";
import { ApiFleet, call, declare, specOf, type Call, type Reply } from "./harness.ts";

interface Scenario {
  /** Prepares the fleet, and returns the request to repeat. */
  readonly first: (fleet: ApiFleet) => Promise<Call>;
  /** Makes a change that a second application of the request would undo or add to. */
  readonly other: (fleet: ApiFleet) => Promise<unknown>;
  /** The response that the reference gives for the repeat, if that is not the first response. */
  readonly repeat?: Reply | { readonly status: number };
}

/** Returns a step that sends the requests. */
const send =
  (...requests: readonly Call[]) =>
  async (fleet: ApiFleet): Promise<void> => {
    for (const request of requests) {
      await fleet.accepted(request);
      await fleet.state();
    }
  };

function after(earlier: readonly Call[], request: Call): Scenario["first"] {
  return (fleet) => send(...earlier)(fleet).then(() => request);
}

const [one, two] = [declare(specOf("web:1")), declare(specOf("web:2"))];
const job = declare(
  specOf("web", {
    job: { schedule: "@yearly", timeZone: "UTC", tries: 1, overlap: "skip", completions: 1, parallel: 1 },
    template: singleContainer({ image: "web" }, { restart: "never" }),
  }),
);
const scale = (replicas: number) =>
  call("PUT /v1/deployments/:namespace/:name/scale", { key, body: { replicas } });
const beginRun = call("POST /v1/deployments/:namespace/:name/runs", { key });
const endRun = call("POST /v1/deployments/:namespace/:name/runs/end", { key, query: {} });
const value = { key: { ...key, key: "a" }, query: {} };
const putValue = (text: string) =>
  call("PUT /v1/stores/:namespace/:name/values/:key", { ...value, content: Buffer.from(text) });
const putDocument = (text: string) =>
  call("PUT /v1/documents/:namespace/:name", { key, query: {}, content: Buffer.from(text) });
const notFound = { status: 404 };

function configScenarios(kind: ConfigKind): Partial<Record<Route, Scenario>> {
  const named = { name: key.name };
  const set = (content: string) => call(`PUT /v1/${kind}s/:namespace`, { key, body: { ...named, content } });
  const undo = call(`POST /v1/${kind}s/:namespace/undo`, { key, body: named });
  const remove = call(`DELETE /v1/${kind}s/:namespace`, { key, query: named });
  return {
    [set("").route]: { first: after([], set("a")), other: send(set("b")) },
    [undo.route]: { first: after([set("a"), set("b")], undo), other: send(set("c")) },
    [remove.route]: { first: after([set("a"), set("b")], remove), other: send(set("c"), set("d")) },
  };
}

async function startReplicated({ volumes }: ApiFleet): Promise<void> {
  await volumes.apply(replicatedSpec());
  await volumes.hasCurrent(2);
}

/** Destroys the machine that has a deployment's data, and returns its name. */
async function loseData({ volumes, world }: ApiFleet): Promise<string> {
  await volumes.apply(plainSpec());
  const { primary } = volumes;
  await world.run(3_000);
  world.destroy(primary);
  await world.run(20_000);
  return primary.name;
}

const scenarios: Partial<Record<Route, Scenario>> = {
  ...configScenarios("config"),
  ...configScenarios("secret"),
  "PUT /v1/deployments/:namespace/:name": { first: after([one], two), other: send(one) },
  "DELETE /v1/deployments/:namespace/:name": {
    first: after([one], call("DELETE /v1/deployments/:namespace/:name", { key })),
    other: send(two),
    repeat: notFound,
  },
  "PUT /v1/deployments/:namespace/:name/scale": { first: after([one], scale(2)), other: send(scale(3)) },
  "POST /v1/deployments/:namespace/:name/restart": {
    first: after([one], call("POST /v1/deployments/:namespace/:name/restart", { key, query: {} })),
    other: send(two),
  },
  "POST /v1/deployments/:namespace/:name/rollout": {
    first: after(
      [one, two],
      call("POST /v1/deployments/:namespace/:name/rollout", { key, body: { kind: "undo", to: 1 } }),
    ),
    other: send(two),
  },
  "POST /v1/deployments/:namespace/:name/runs": { first: after([job], beginRun), other: send(endRun) },
  "POST /v1/deployments/:namespace/:name/runs/end": {
    first: after([job, beginRun], endRun),
    other: send(beginRun),
  },
  "POST /v1/deployments/:namespace/:name/copies/verify": {
    async first(fleet) {
      await startReplicated(fleet);
      return call("POST /v1/deployments/:namespace/:name/copies/verify", { key, body: {} });
    },
    other: ({ volumes }) => volumes.write("later"),
  },
  "POST /v1/deployments/:namespace/:name/copies/keep": {
    async first(fleet) {
      await startReplicated(fleet);
      const body = { node: fleet.volumes.primary.name };
      return call("POST /v1/deployments/:namespace/:name/copies/keep", { key, body });
    },
    other: ({ volumes }) => volumes.hasCurrent(2, 120_000),
    repeat: { status: 200 },
  },
  "DELETE /v1/deployments/:namespace/:name/data": {
    first: async (fleet) =>
      call("DELETE /v1/deployments/:namespace/:name/data", { key, query: { node: await loseData(fleet) } }),
    other: ({ volumes }) => volumes.replaced(undefined),
    repeat: notFound,
  },
  "DELETE /v1/nodes": {
    first: async (fleet) =>
      call("DELETE /v1/nodes", { query: { node: await loseData(fleet), force: false } }),
    other: ({ volumes }) => volumes.replaced(undefined),
  },
  "DELETE /v1/volumes/replicated": {
    first: after(
      [declare(volume())],
      call("DELETE /v1/volumes/replicated", { query: { namespace: key.namespace, volume: "data" } }),
    ),
    async other(fleet) {
      await fleet.accepted(declare(volume()));
      await fleet.volumes.until(
        "two new copies",
        () => fleet.world.live.filter(({ disks }) => disks.copies.size > 0).length === 2,
      );
    },
    repeat: notFound,
  },
  "PUT /v1/stores/:namespace/:name/values/:key": {
    first: after([], putValue("a")),
    other: send(putValue("b")),
  },
  "DELETE /v1/stores/:namespace/:name/values/:key": {
    first: after([putValue("a")], call("DELETE /v1/stores/:namespace/:name/values/:key", value)),
    other: send(putValue("b")),
  },
  "DELETE /v1/stores/:namespace/:name": {
    first: after([putValue("a")], call("DELETE /v1/stores/:namespace/:name", { key })),
    other: send(putValue("b")),
    repeat: notFound,
  },
  "PUT /v1/documents/:namespace/:name": { first: after([], putDocument("a")), other: send(putDocument("b")) },
  "DELETE /v1/documents/:namespace/:name": {
    first: after([putDocument("a")], call("DELETE /v1/documents/:namespace/:name", { key })),
    other: send(putDocument("b")),
    repeat: { status: 200, body: { changed: false } },
  },
};

test("a writing route has a scenario if it declares the header, and is an exception in the reference otherwise", async () => {
  const reference = await Bun.file(`${import.meta.dir}/../../docs/reference/api.md`).text();
  const section =
    reference.split(/^### /m).find((part) => part.startsWith("Exceptions to idempotency keys")) ?? "";
  const exceptions = [...section.matchAll(/`([A-Z]+ \/\S+)`/g)].map(([, route = ""]) =>
    route.replaceAll(/(?<=\/)[A-Z]+/g, (name) => `:${name.toLowerCase()}`),
  );
  // The type `CheckedRoutes` ensures that the endpoints are exactly the routes of `RouteTable`.
  const writing = endpoints.filter(({ method }) => method !== "GET");
  const routesOf = (some: typeof writing): string[] =>
    some.map(({ method, path }) => `${method} ${path}`).toSorted();
  const declaring = writing.filter(({ headers }) => headers?.includes(idempotent));
  expect(Object.keys(scenarios).toSorted()).toEqual(routesOf(declaring));
  expect([...new Set([...routesOf(declaring), ...exceptions])].toSorted()).toEqual(routesOf(writing));
});

test.each(Object.entries(scenarios))(
  "a repeat of %s on any node changes nothing after another change",
  async (route, { first, other, repeat }) => {
    await using fleet = await ApiFleet.start();
    const request = await first(fleet);
    expect<string>(request.route).toBe(route);
    const response = await fleet.accepted(request, { id: "first" });
    await fleet.state();
    await other(fleet);
    const before = await fleet.state();
    for (const node of fleet.world.live) {
      const repeated = await fleet.send(request, { id: "first", node });
      if (repeat === undefined) expect(repeated).toEqual(response);
      else expect(repeated).toMatchObject(repeat);
    }
    expect(await fleet.state()).toBe(before);
  },
);
