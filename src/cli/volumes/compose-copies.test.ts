/** Tests the changes to a Compose file that move a named volume into or out of an image. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode({ nodes: 3 })));
afterEach(() => node.close());

const mount = `volumes: ["data:/data"]`;
const plain = (name: string): string => `${name}: {image: web, restart: always, ${mount}}`;
const replicated = (name: string): string => plain(name).replace("{", "{x-muster-copies: 2, ");

/** Returns the errors of a failed apply. */
async function apply(...services: readonly string[]): Promise<string> {
  const file = `name: shop\nservices:\n  ${services.join("\n  ")}\nvolumes: {data: {}}\n`;
  const { code, errors } = await node.muster("apply -f - --wait --prune", file);
  return code === 0 ? "" : errors;
}

test("one apply adds or removes copies while a backup job depends on the service", async () => {
  const backup = `backup: {image: job, ${mount}, depends_on: [db], x-muster-job: {schedule: "@daily"}}`;
  for (const db of [plain, replicated, plain]) {
    expect(await apply(db("db"), backup)).toBe("");
    expect(await node.muster("runs begin backup -n shop --wait")).toMatchObject({ code: 0 });
  }
});

test("a replicated service is renamed only by way of a plain volume", async () => {
  const refusal = "shop/store would start with an empty volume data";
  await apply(replicated("db"));
  expect(await apply(replicated("store"))).toContain(refusal);
  expect(await node.muster("delete db -n shop --wait")).toMatchObject({ code: 0 });
  expect(await apply(replicated("store"))).toContain(refusal);
  for (const step of [plain("db"), plain("store"), replicated("store")]) expect(await apply(step)).toBe("");
});
