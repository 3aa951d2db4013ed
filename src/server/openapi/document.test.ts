import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import * as v from "valibot";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { waitUntilReady } from "../../client/waiting/wait.ts";
import { ResponseValidator, operationOf, schemaErrors } from "../testing/response-harness.ts";
import { convertAll } from "./json-schema.ts";
import type { ApiDocument } from "./document.ts";
import { endpoints } from "../routes.ts";

const key = { namespace: "default", name: "web" };
const spec = { ...key, replicas: 2, template: singleContainer({ image: "web" }) };
let node: MemoryNode;
let unix: string;
let client: MusterClient;
let document: ApiDocument;

beforeAll(async () => {
  node = await createMemoryNode();
  unix = node.socketPath;
  client = new MusterClient(unix);
  document = JSON.parse(await (await fetch("http://muster/v1/openapi.json", { unix })).text());
  const write = await client.declare(spec, { createOnly: true });
  const { signal } = new AbortController();
  await waitUntilReady(client, key, write, { timeoutMs: 10_000, signal });
});
afterAll(() => node.close());

describe("the OpenAPI document", () => {
  test("lists each endpoint exactly once", () => {
    const reported = Object.entries(document.paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, { summary }]) => `${method.toUpperCase()} ${path}: ${summary}`),
    );
    expect(reported.toSorted()).toEqual(
      endpoints
        .map(({ method, path, summary }) => `${method} ${path.replace(/:(\w+)/g, "{$1}")}: ${summary}`)
        .toSorted(),
    );
  });

  test("covers routes that all reject an unknown query parameter", async () => {
    for (const { method, path } of endpoints) {
      const url = `http://muster${path.replace(":namespace", "default").replace(":name", "web")}?nonsense=1`;
      const response = await fetch(url, { unix, method, ...(method === "GET" ? {} : { body: "{}" }) });
      expect([path, response.status, await response.text()]).toEqual([
        path,
        400,
        expect.stringContaining("nonsense"),
      ]);
    }
  });

  test("has unique operation ids, declares path parameters, and has no dangling references", () => {
    expect(document.openapi).toBe("3.1.0");
    const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
      Object.values(methods).map((operation) => ({ path, operation })),
    );
    const ids = operations.map(({ operation }) => operation.operationId);
    expect(new Set(ids).size).toBe(ids.length);
    for (const { path, operation } of operations) {
      const declared = (operation.parameters ?? [])
        .filter((one) => one.in === "path")
        .map(({ name }) => name);
      expect([path, declared]).toEqual([path, [...path.matchAll(/\{(\w+)\}/g)].map(([, name = ""]) => name)]);
    }
    const references = JSON.stringify(document).matchAll(/"\$ref":"#\/components\/schemas\/(\w+)"/g);
    const names = new Set([...references].map(([, name = ""]) => name));
    expect([...names].filter((name) => document.components.schemas[name] === undefined)).toEqual([]);
    expect(names.has("DeploymentSpec")).toBe(true);
  });

  test("has body schemas that accept valid bodies and reject clearly invalid ones", () => {
    const operation = operationOf(document, "PUT", "/v1/deployments/a/b");
    const schema = operation?.requestBody?.content["application/json"]?.schema;
    expect(schemaErrors(schema, spec, document)).toEqual([]);
    const wrong = [
      { ...spec, replicas: -1 },
      { ...spec, replicas: 1.5 },
      { ...spec, extra: 1 },
      { ...spec, template: { ...spec.template, labels: { "no\nname": "x" } } },
      { ...spec, name: "No Name" },
      { ...spec, template: { ...spec.template, containers: [] } },
      { ...spec, template: { ...spec.template, restart: "sometimes" } },
    ];
    for (const body of wrong) expect(schemaErrors(schema, body, document).length).toBeGreaterThan(0);
  });

  test("lists the query parameters from the endpoint's schema", () => {
    const { parameters = [] } = operationOf(document, "GET", "/v1/deployments/a/b/files") ?? {};
    expect(
      parameters.filter((one) => one.in === "query").map(({ name, required }) => [name, required]),
    ).toEqual([
      ["replica", false],
      ["container", false],
      ["path", true],
    ]);
  });

  test("gives the bounds of a numeric query parameter, although it is a string", () => {
    const { parameters = [] } = operationOf(document, "GET", "/v1/network/trace") ?? {};
    expect(parameters.find(({ name }) => name === "port")?.schema).toMatchObject({
      minimum: 1,
      maximum: 65_535,
    });
  });

  test("cannot be generated from an unsupported schema type", () => {
    expect(() => convertAll([v.bigint()], {})).toThrow("bigint");
    expect(() => convertAll([v.pipe(v.string(), v.creditCard())], {})).toThrow("credit_card");
  });
});

describe("responses", () => {
  test("match the document for every value of a stream", async () => {
    const schemaOf = (path: string, type: string) =>
      operationOf(document, "GET", path)?.responses["200"]?.content?.[type]?.schema;
    const logs = await (await fetch("http://muster/v1/deployments/default/web/logs", { unix })).text();
    const lines = logs.trimEnd().split("\n");
    expect(lines.length).toBeGreaterThan(1);
    const logSchema = schemaOf("/v1/deployments/default/web/logs", "application/x-ndjson");
    for (const line of lines) expect(schemaErrors(logSchema, JSON.parse(line), document)).toEqual([]);
    const events = await (await fetch("http://muster/v1/deployments/default/web/events", { unix })).text();
    const data = [...events.matchAll(/^data: (.*)$/gm)].map(([, json = ""]) => json);
    expect(data.length).toBeGreaterThan(0);
    const eventSchema = schemaOf("/v1/deployments/default/web/events", "text/event-stream");
    for (const json of data) expect(schemaErrors(eventSchema, JSON.parse(json), document)).toEqual([]);
  });

  test("are flagged if they do not match the document", async () => {
    const check = new ResponseValidator(document);
    const lie = Response.json({ ...node.agent.fleet.status(), uptimeMs: "long", secret: 1, name: undefined });
    await check.validate("GET", "http://muster/v1/status", lie);
    expect(check.faults.map((fault) => fault.replace(/^.*? 200: /, ""))).toEqual([
      `$: must have required property 'name' {"missingProperty":"name"}`,
      '$: must NOT have additional properties {"additionalProperty":"secret"}',
      '$/uptimeMs: must be integer {"type":"integer"}',
    ]);
  });

  test("match the document for each endpoint called", async () => {
    const check = new ResponseValidator(document);
    const end = check.install();
    try {
      await client.status();
      await client.nodes();
      await client.invite(60_000);
      await client.invites();
      await client.revokeInvite("0".repeat(32));
      await client.promises("fleet");
      await client.placement();
      await client.network("fleet");
      await client.resolve(key.name, key.namespace);
      await client.trace({ from: "n1", to: key.name, namespace: key.namespace });
      await client.deployments(undefined);
      await client.inspect(key);
      await client.cohort(key);
      await client.scale(key, 2);
      for (const path of ["/v1/usage", "/v1/usage/past", "/v1/images"])
        expect((await fetch(`http://muster${path}`, { unix })).status).toBe(200);
      await client.inspect({ namespace: "default", name: "gone" }).catch(() => {});
      await client.down(true);
    } finally {
      end();
    }
    expect(check.faults).toEqual([]);
    expect([...check.seen].toSorted()).toEqual([
      "delete-v1-invites 200",
      "get-v1-deployments 200",
      "get-v1-deployments-namespace-name 200",
      "get-v1-deployments-namespace-name 404",
      "get-v1-deployments-namespace-name-cohort 200",
      "get-v1-images 200",
      "get-v1-invites 200",
      "get-v1-names 200",
      "get-v1-network 200",
      "get-v1-network-trace 200",
      "get-v1-nodes 200",
      "get-v1-placement 200",
      "get-v1-promises 200",
      "get-v1-status 200",
      "get-v1-usage 200",
      "get-v1-usage-past 200",
      "post-v1-down 200",
      "post-v1-invites 201",
      "put-v1-deployments-namespace-name-scale 200",
    ]);
  });
});
