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

async function run(command: string, name: string, content: string): Promise<string> {
  const manifest = JSON.stringify({ name, image: "web", files: [{ path: "/app.ini", content }] });
  const result = await node.muster(`${command} -f -`, manifest.replace("\ufeff", "\\ufeff"));
  expect(result).toMatchObject({ code: 0 });
  return result.out;
}

const view = (name: string) => new MusterClient(node.socketPath).inspect({ namespace: "default", name });

async function expectMarkArrives(name: string): Promise<void> {
  await run("apply --wait", name, marked);
  expect(contents.get(`default/${name}`)).toBe(marked);
  expect(await run("plan", name, marked)).toContain("1 unchanged");
  expect(JSON.parse(await run("apply --json", name, marked))).toMatchObject([{ changed: false }]);
}

test("the file arrives whole, and plan reports no change", () => expectMarkArrives("new"));

test("apply restores a mark that release 0.2.0 dropped after it had hashed the template", async () => {
  await run("apply", "twin", marked);
  const { templateHash } = await view("twin");
  const hashing = spyOn(digest, "templateHashOf").mockReturnValue(templateHash);
  await run("apply --wait", "old", text).finally(() => hashing.mockRestore());
  expect([(await view("old")).templateHash, contents.get("default/old")]).toEqual([templateHash, text]);
  await expectMarkArrives("old");
});
