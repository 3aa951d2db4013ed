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
  expect(await node.muster("delete db --yes -n shop --wait")).toMatchObject({ code: 0 });
  expect(await apply(replicated("store"))).toContain(refusal);
  for (const step of [plain("db"), plain("store"), replicated("store")]) expect(await apply(step)).toBe("");
});

/** Runs the first command that an error suggests. */
async function follow(errors: string): Promise<void> {
  const [, words = ""] = /run muster ([^,;\n]+)/.exec(errors) ?? [];
  expect(await node.muster(words), errors).toMatchObject({ code: 0 });
}

async function sharedRows(): Promise<number> {
  const rows: readonly { name?: string }[] = JSON.parse((await node.muster("volume ls --json")).out);
  return rows.filter(({ name }) => name === undefined).length;
}

test.each(["volume:data", "old"])(
  "a snapshot of %s from before x-muster-copies does not fill a volume that nothing mounts",
  async (name) => {
    await apply(plain("old"));
    await node.muster(`volume snapshot shop/${name} --name one`);
    for (const step of [plain("db"), replicated("db")]) expect(await apply(step)).toBe("");
    // A snapshot of 0.4.0 has no identities.
    for (const { volumes } of node.world.nodes)
      for (const { record } of volumes.snapshots.values()) Reflect.deleteProperty(record ?? {}, "identities");
    const { code, errors } = await node.muster(`volume restore shop/${name}@one`);
    expect(code).toBe(1);
    expect(errors).toContain(`run muster volume clone shop/${name}@one shop/db --replace`);
    await follow(errors);
    expect(await sharedRows()).toBe(0);
  },
);

test("a snapshot from before x-muster-copies is restored into the service that has the data now", async () => {
  await apply(plain("db"));
  await node.muster("volume snapshot shop/volume:data --name one");
  await apply(replicated("db"));
  expect((await node.muster("volume restore shop/volume:data@one")).out).toMatch(
    /^shop\/db on n\d: restored/,
  );
  expect((await node.muster("volume snapshot shop/volume:data --name two")).out).toStartWith("shop/db@two");
  expect(await sharedRows()).toBe(0);
});

test("a snapshot of a removed shared volume does not replace a service's other data of that name", async () => {
  await apply(plain("db"));
  await node.muster("volume snapshot shop/volume:data --name one");
  await node.muster("delete shop/db --yes --wait");
  await follow((await node.muster("volume rm shop/data")).errors);
  await apply(replicated("db"));
  expect((await node.muster("volume restore shop/volume:data@one")).errors).toContain("nothing was changed");
});

test("a left-over shared volume stops the removal of copies before the service stops", async () => {
  await apply(plain("db"));
  await node.muster("volume snapshot shop/volume:data --name one");
  await apply(replicated("db"));
  await node.muster("volume clone shop/volume:data@one shop/volume:data");
  const running = node.world.running().map(({ promise }) => promise);
  const errors = await apply(plain("db"));
  expect(errors).toContain("has another shared volume of that name");
  expect(node.world.running().map(({ promise }) => promise)).toEqual(running);
  await follow(errors);
  expect(await apply(plain("db"))).toBe("");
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
