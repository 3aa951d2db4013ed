import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import { MusterClient } from "../client/muster-client.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import { templateDocumentBytesMax } from "../model/deployment/template-document.ts";
import { singleContainer } from "../model/deployment/template.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { documentBytesMax } from "../model/storage/document.ts";
import type { WatchLine, WatchRequest } from "../model/watch/stream.ts";
import { savedDocuments } from "../backup/saved-documents.ts";
import { waitFor } from "../../test/wait-for.ts";
import { userAt, type User } from "../../test/callers.ts";
import { cohortSpecOf } from "../model/storage/document-cohort.ts";
import { documentCohortName } from "../wire/encoding/digest.ts";

let node: MemoryNode;
let client: MusterClient;
let editor: User;

beforeAll(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  editor = userAt(node, { name: "ed", role: "editor", namespaces: ["team"] });
});
afterAll(async () => {
  await editor.close();
  await node.close();
});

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

test("a sealed value in a secret document is not decrypted", async () => {
  const spec = { namespace: "sealed", name: "a", content: "hunter2", secret: true } as const;
  await client.documents.put(spec);
  const { content } = (await client.documents.saved(spec)).document;
  expect(content).toStartWith("muster-sealed:");
  for (const name of ["a", "b"]) {
    await client.documents.put({ ...spec, name, content });
    expect(await client.documents.get({ ...spec, name })).toMatchObject({ content });
  }
});

test("a backup restores documents in a later epoch", async () => {
  const spec = {
    namespace: "saved",
    name: "a",
    content: "hunter2",
    secret: true,
    application: "shop",
  } as const;
  const { etag } = await client.documents.put(spec);
  const documents = (await savedDocuments(client.documents, false)).documents.filter(
    ({ namespace }) => namespace === "saved",
  );
  const other = await createMemoryNode();
  try {
    for (const one of [...documents, ...documents]) await other.agent.documents.restore(one);
    expect(await other.agent.documents.get(spec)).toEqual({ ok: true, value: { ...spec, etag } });
    expect(await other.agent.documents.saved(spec)).toMatchObject({ value: { document: { epoch: 2 } } });
  } finally {
    await other.close();
  }
});

test("muster document shows a document, which is absent from deployments and their metrics", async () => {
  await client.documents.put({ namespace: "cli", name: "Note.a", content: "text" });
  expect(await client.deployments("cli")).toEqual([]);
  expect(JSON.stringify(await node.agent.fleet.metrics())).not.toContain("document:");
  expect((await node.muster("document ls -n cli")).out).toMatch(/cli\/Note.a +- +no +available/);
  expect((await node.muster("document get cli/Note.a")).out).toBe("text");
  expect((await node.muster("document rm -n cli Note.a")).code).toBe(0);
  expect((await node.muster("document get cli/Note.a")).errors).toContain("does not exist");
});

test("a job's new document is not printed, and starts no run", async () => {
  const key = { namespace: "default", name: "once" };
  const manifest = (text: string) => `name: once\nimage: job\njob: {}\ndocument: hunter${text}\n`;
  expect(await node.muster("apply -f -", manifest("1"))).toMatchObject({ code: 0 });
  await waitFor("the run ends", async () => (await client.inspect(key)).job?.last !== undefined);
  const runs = await client.runs(key);
  expect((await node.muster("plan -f -", manifest("2"))).out).toContain("checksum");
  for (const command of [
    "plan -f -",
    "manifest -f -",
    "apply -f -",
    "events once",
    "rollout history once",
    "inspect once --manifest",
  ]) {
    const { out } = await node.muster(command, manifest("2"));
    expect(out, command).not.toMatch(/^$|hunter/);
  }
  expect((await client.inspect(key)).spec.template.document).toBe("hunter2");
  expect((await client.runs(key)).runs).toEqual(runs.runs);
});

test("every write of an editor sets byEditor, and an operator's write clears it", async () => {
  const document = { namespace: "team", name: "a", content: "same" };
  await client.documents.put(document);
  expect(await editor.client.documents.put(document)).toMatchObject({ changed: true });
  await editor.client.documents.put({ ...document, name: "b", secret: true }, { createOnly: true });
  expect(await client.documents.list("team")).toMatchObject([{ byEditor: true }, { byEditor: true }]);
  await client.documents.put(document);
  expect((await client.documents.get(document))?.byEditor).toBeUndefined();
});

test("the routes of deployments do not accept the cohort of a document", async () => {
  const spec = cohortSpecOf({ namespace: "team", name: "c", content: "" }, documentCohortName("c"));
  expect(await codeOf(editor.client.declare(spec, { createOnly: true }))).toStartWith("invalid");
  expect(await codeOf(editor.client.inspect(spec))).toStartWith("invalid");
});
