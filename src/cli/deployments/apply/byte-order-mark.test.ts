/** A file that a Windows editor has saved with a byte order mark. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import * as digest from "../../../wire/encoding/digest.ts";

const text = "setting = value\r\n".repeat(10);
const marked = `\ufeff${text}`;
let node: MemoryNode;
const contents = new Map<string | undefined, string | undefined>();

beforeAll(async () => {
  node = await createMemoryNode({
    nodes: 2,
    doubles: {
      runtime: (runtime) => {
        const create = runtime.create.bind(runtime);
        runtime.create = (spec) => {
          contents.set(spec.labels["muster.deployment"], spec.files?.[0]?.content);
          return create(spec);
        };
        return runtime;
      },
    },
  });
});
afterAll(() => node.close());

async function run(command: string, name: string, content: string, more = {}): Promise<string> {
  const manifest = JSON.stringify({ name, image: "web", files: [{ path: "/app.ini", content }], ...more });
  const result = await node.muster(`${command} -f -`, manifest.replace("\ufeff", "\\ufeff"));
  expect(result).toMatchObject({ code: 0 });
  return result.out;
}

const view = (name: string) => new MusterClient(node.socketPath).inspect({ namespace: "default", name });

test("the file arrives whole, and plan reports no change", async () => {
  await run("apply --wait", "new", marked);
  expect(contents.get("default/new")).toBe(marked);
  expect(await run("plan", "new", marked)).toContain("1 unchanged");
  expect(JSON.parse(await run("apply --json", "new", marked))).toMatchObject([{ changed: false }]);
});

test("a finished run does not repeat if its stored template lacks the mark that its hash covers", async () => {
  const once = { image: "job", restart: "never" };
  await run("apply", "twin", marked, once);
  const { templateHash } = await view("twin");
  const hashing = spyOn(digest, "templateHashOf").mockReturnValue(templateHash);
  await run("apply --wait", "old", text, once).finally(() => hashing.mockRestore());
  expect(JSON.parse(await run("apply --json", "old", marked, once))).toMatchObject([{ changed: false }]);
  expect([(await view("old")).templateHash, contents.get("default/old")]).toEqual([templateHash, text]);
});
