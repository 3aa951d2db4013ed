/** Tests the changes to a Compose file that move a named volume into or out of an image, or set its failover. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { userAt } from "../../../test/callers.ts";
import { fastFailoverPrice } from "../../model/storage/fast-failover.ts";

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

test.each([
  ["db", "x-muster-copies: 2, x-muster-failover: MODE", ""],
  ["data", "", "x-muster-copies: 2, x-muster-failover: MODE"],
])(
  "plan and inspect %s state the price of a fast failover, which an editor may set",
  async (name, ofService, ofVolume) => {
    const editor = userAt(node, { name: "editor", role: "editor", namespaces: ["shop"] });
    const file = `name: shop\nservices:\n  db: {image: web, restart: always, ${mount}, ${ofService}}\nvolumes: {data: {${ofVolume}}}\n`;
    const run = async (words: string, mode = ""): Promise<string> => {
      const { out, errors } = await editor.muster(`-n shop ${words}`, file.replace("MODE", mode));
      return out + errors;
    };
    try {
      expect(await run("plan -f -", "quick")).toMatch(/x-muster-failover.*is not fast or lease/);
      expect(await run("apply -f - --wait", "lease")).not.toContain(fastFailoverPrice);
      expect(await run("plan -f -", "fast")).toContain(fastFailoverPrice);
      await run("apply -f - --wait", "fast");
      const facts = await run(`inspect ${name}`);
      expect(facts).toContain(fastFailoverPrice);
      expect(facts).not.toContain("exclusive");
    } finally {
      await editor.close();
    }
  },
);
