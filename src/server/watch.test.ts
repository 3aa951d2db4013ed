import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../test/callers.ts";
import { createMemoryNode } from "../../test/memory-node.ts";
import * as v from "valibot";
import { rootCaller } from "../model/permissions/caller.ts";
import { singleContainer } from "../model/deployment/template.ts";
import type { WatchLine } from "../model/watch/stream.ts";
import { responses } from "./responses/response-schemas.ts";

const node = await createMemoryNode({ images: ["app"] });
const root = userAt(node, rootCaller);
afterAll(async () => {
  await root.close();
  await node.close();
});

function ask(query: string, body?: object): Promise<Response> {
  const post = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  return fetch(`http://muster/v1/watch${query}`, { unix: root.socketPath, ...post });
}

/** Reads lines up to `synced`, and validates each against the response schema. */
async function linesOf({ body }: Response): Promise<readonly WatchLine[]> {
  let text = "";
  for await (const piece of body ?? []) {
    text += Buffer.from(piece).toString();
    if (/"synced".*\n/.test(text)) break;
  }
  const lines = text.split("\n").slice(0, -1);
  return lines
    .map((line) => v.parse(responses.watchLine, JSON.parse(line)))
    .filter((line) => !("beat" in line));
}

test("a client resumes from the versions in its lines, even in a namespace named constructor", async () => {
  const spec = {
    namespace: "constructor",
    name: "web",
    replicas: 0,
    template: singleContainer({ image: "app" }),
  };
  await root.client.declare(spec, { createOnly: true });
  await root.client.inspect(spec);
  const first = await linesOf(await ask("?kinds=deployment,node,namespace,event&tail=1"));
  expect(new Set(first.map((line) => Object.keys(line)[0]))).toEqual(
    new Set(["node", "namespace", "deployment", "event", "synced"]),
  );
  const versions = first.flatMap((line) =>
    "deployment" in line && "is" in line ? [[line.deployment, line.version]] : [],
  );
  const have = { deployment: Object.fromEntries(versions), namespace: { constructor: "1" } };
  expect(await linesOf(await ask("", { kinds: ["deployment"], have }))).toEqual([
    { synced: true, unsure: [] },
  ]);
});

test("a request with more than 25,000 names of one kind is rejected", async () => {
  const event = Object.fromEntries(Array.from({ length: 25_001 }, (_, at) => [`a/b${at}`, ""]));
  const response = await ask("", { kinds: ["node"], have: { event } });
  expect(response.status).toBe(400);
  expect(await response.json()).toMatchObject({ problem: { places: [{ path: "have.event" }] } });
});

test.each([
  ["numbers", `{"kinds":[${"0,".repeat(60_000)}0]}`],
  ["unclosed nested lists", "[".repeat(60_001)],
  ["numbers after a string that ends in a backslash", `["\\\\",${"0,".repeat(60_000)}0]`],
])("a body of too many %s is refused before it is parsed", async (_what, body) => {
  const response = await fetch("http://muster/v1/watch", { unix: root.socketPath, method: "POST", body });
  expect(await response.json()).toMatchObject({
    problem: { code: "invalid-request", message: "the body has more than 60000 values" },
  });
});

test("the maximum number of deployments and histories fits the value limit, even with JSON punctuation in versions", async () => {
  const versions = Object.fromEntries(Array.from({ length: 25_000 }, (_, at) => [`a/b${at}`, '",[{']));
  const response = await ask("", { have: { deployment: versions, event: versions }, tail: -1 });
  expect(await response.json()).toMatchObject({ problem: { places: [{ path: "tail" }] } });
});

test.each([
  ["?kinds=deployment,weather", undefined, "kinds[1]"],
  ["?kinds=deployment,route", undefined, "kinds"],
  ["?tail=-1", undefined, "tail"],
  ["", { kinds: [] }, "kinds"],
  ["", { have: { deployment: { web: "1" } } }, "have.deployment.web"],
])("%p with %j is refused", async (query, body, path) => {
  expect(await (await ask(query, body)).json()).toMatchObject({
    problem: { code: "invalid-request", places: [{ path }] },
  });
});

test("the response schema accepts the route of a deployment with the field api", () => {
  const is = { settings: {}, ports: [], hasApi: true, replicas: [], draining: [] } as const;
  const line: WatchLine = { route: "shop/web", n: 1, version: "1", is };
  expect(v.parse(responses.watchLine, line)).toEqual(line);
});
