import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import { MusterClient } from "../client/muster-client.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import { templateDocumentBytesMax } from "../model/deployment/template-document.ts";
import { singleContainer } from "../model/deployment/template.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { documentBytesMax } from "../model/storage/document.ts";
import type { WatchLine, WatchRequest } from "../model/watch/stream.ts";

let node: MemoryNode;
let client: MusterClient;

beforeAll(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterAll(() => node.close());

function codeOf(request: Promise<unknown>): Promise<string> {
  return request.then(
    () => "ok",
    (error: unknown) => (error instanceof ProblemError ? error.problem.code : String(error)),
  );
}

/** Returns the lines before the first `synced`. */
async function initialLines(request: WatchRequest): Promise<readonly WatchLine[]> {
  const abort = new AbortController();
  const lines: WatchLine[] = [];
  for await (const line of client.watch(request, abort.signal)) {
    if ("synced" in line) break;
    if (!("beat" in line)) lines.push(line);
  }
  abort.abort();
  return lines;
}

function deployment(namespace: string, document: string, release = "1"): DeploymentSpec {
  const template = { ...singleContainer({ image: "web" }), labels: { release }, document };
  return { namespace, name: "web", replicas: 1, template };
}

test.each(["", "\ufeffa\n\nb\0\u{1f600}\n"])(
  "a document with the content %j is read back unchanged",
  async (content) => {
    const key = { namespace: "texts", name: "Role.system:a b?#$&\\".padEnd(320, "x") };
    for (const fields of [{}, { secret: true, application: "shop" }] as const) {
      const { etag } = await client.documents.put({ ...key, ...fields, content });
      expect(await client.documents.get(key)).toEqual({ ...key, ...fields, content, etag });
      expect(await client.documents.list("texts")).toEqual([{ ...key, ...fields, etag }]);
      expect(await client.documents.put({ ...key, ...fields, content })).toEqual({ etag, changed: false });
    }
  },
);

test("a write with a failed precondition changes nothing", async () => {
  const { documents } = client;
  const spec = { namespace: "conditions", name: "a", content: "1" };
  expect(await codeOf(documents.put(spec, { ifMatch: "*" }))).toBe("changed");
  const { etag: ifMatch } = await documents.put(spec, { createOnly: true });
  expect(await codeOf(documents.put(spec, { createOnly: true }))).toBe("already-exists");
  const { etag } = await documents.put({ ...spec, application: "shop" }, { ifMatch });
  expect(await codeOf(documents.put(spec, { ifMatch }))).toBe("changed");
  expect(await codeOf(documents.delete(spec, { ifMatch }))).toBe("changed");
  expect(await documents.delete(spec, { ifMatch: etag })).toEqual({ changed: true });
  expect(await documents.get(spec)).toBeUndefined();
  expect(await documents.list("conditions")).toEqual([]);
  expect(await documents.delete(spec)).toEqual({ changed: false });
  expect(await codeOf(documents.put(spec, { createOnly: true }))).toBe("ok");
});

test("a document beyond the limits is refused", async () => {
  const spec = {
    namespace: "limits",
    name: "a",
    content: "x".repeat(documentBytesMax),
    secret: true,
  } as const;
  await client.documents.put(spec);
  expect((await client.documents.get(spec))?.content === spec.content).toBe(true);
  expect(await codeOf(client.documents.put({ ...spec, content: `${spec.content}x` }))).toBe(
    "invalid-request",
  );
  for (const name of ["a/b", "a\nb", "-a", "a".repeat(321)])
    expect(await codeOf(client.documents.put({ ...spec, name, content: "" }))).toBe("invalid-request");
});

test("a resumed watch reports only changed and deleted documents", async () => {
  const namespace = "watched";
  for (const name of ["a", "b", "c"]) await client.documents.put({ namespace, name, content: "1" });
  expect(await initialLines({ namespace, kinds: ["deployment", "event", "namespace"] })).toEqual([]);
  const first = await initialLines({ namespace, kinds: ["document"] });
  const versions = first.flatMap((line) =>
    "document" in line && "is" in line ? [[line.document, line.version] as const] : [],
  );
  expect(versions).toHaveLength(3);
  await client.documents.delete({ namespace, name: "a" });
  const { etag } = await client.documents.put({ namespace, name: "b", content: "2" });
  const have = { document: Object.fromEntries(versions) };
  const lines = await initialLines({ namespace, kinds: ["document"], have });
  expect(lines).toHaveLength(2);
  expect(lines).toContainEqual({ document: "watched/a", gone: true });
  expect(lines.find((line) => "is" in line)).toMatchObject({ document: "watched/b", is: { etag } });
});

test("a new template document changes the ETag and the watch line, but not the hash", async () => {
  const spec = deployment("only", "first");
  const specTag = async () =>
    (await initialLines({ namespace: "only" })).flatMap((line) =>
      "deployment" in line && "is" in line ? [line.is.specTag] : [],
    );
  const { templateHash } = await client.declare(spec, { createOnly: true });
  const [basis, tag] = [await client.inspect(spec), await specTag()];
  const largest = '"'.repeat(templateDocumentBytesMax);
  const options = { createOnly: false, basis };
  expect(await client.declare(deployment("only", largest), options)).toMatchObject({
    templateHash,
    changed: true,
  });
  expect(await specTag()).not.toEqual(tag);
  expect(await codeOf(client.declare(spec, options))).toBe("changed");
  expect(await codeOf(client.declare(deployment("only", `${largest}x`), options))).toStartWith("invalid");
});

test("each version keeps its document, and undo restores it", async () => {
  const spec = deployment("versions", "first");
  await client.declare(spec, { createOnly: true });
  await client.declare(deployment("versions", "second", "2"), { createOnly: false });
  expect(await client.documents.ofVersions(spec)).toMatchObject([
    { version: 1, document: "first" },
    { version: 2, document: "second" },
  ]);
  await client.steer(spec, { kind: "undo", to: 1 });
  expect((await client.inspect(spec)).spec.template.document).toBe("first");
});
