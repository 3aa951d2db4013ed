import { expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { runAgainst } from "../testing/cli-harness.ts";

test("volumes are listed with their owner and removed individually", async () => {
  const node = await createMemoryNode();
  const { muster } = node;
  try {
    await muster("run web --name db -v data:/data --wait");
    await muster("run web -n shop -v data:/data --wait");
    await muster("delete web --yes -n shop --wait");
    const rows = (await muster("volume ls")).out.split("\n").map((row) => row.split(/ {2,}/));
    expect(rows).toEqual([
      ["NAMESPACE", "DEPLOYMENT", "VOLUME", "NODE", "SIZE", "LAST USED", "STATUS"],
      ["default", "db", "data", "n1", "0 B", "now", "in use"],
      ["shop", "web", "data", "n1", "0 B", expect.stringMatching(/ ago$/), "left over"],
      [""],
    ]);
    expect(JSON.parse((await muster("volume ls --json")).out)).toHaveLength(2);
    expect(JSON.parse((await muster("volume ls -n shop --json")).out)).toMatchObject([{ namespace: "shop" }]);
    expect((await muster("volume rm db/data")).errors).toContain("is in use by replica 0");
    const gone = await muster("volume rm db/other shop/web/data");
    expect([gone.code, gone.out]).toEqual([1, "shop/web/data: removed\n"]);
    expect(gone.errors).toContain("this node has no volume other of default/db");
    expect((await muster("volume rm data")).errors).toContain("name the deployment: default/db/data");
    expect((await muster("volume rm db/")).code).toBe(2);
    expect((await muster("volume forget db n1")).errors).toContain("n1 is up and still has the data");
    expect((await muster("volume forget db n9")).errors).toContain("has no known data on n9");
  } finally {
    await node.close();
  }
});

test("a volume's last use is when its last replica stopped", async () => {
  const node = await createMemoryNode();
  const { muster, world } = node;
  try {
    await muster("run web --name db -v data:/data --wait");
    const runningAtMs = Math.floor(world.node(1).clock.wallMs());
    const usedAtMs = async (): Promise<number> =>
      JSON.parse((await muster("volume ls --json")).out)[0].usedAtMs;
    expect(await usedAtMs()).toBeGreaterThanOrEqual(runningAtMs);
    await muster("delete db --yes --wait");
    expect(await usedAtMs()).toBeGreaterThanOrEqual(runningAtMs);
  } finally {
    await node.close();
  }
});

test("volume forget warns about the empty volume, and prompts only on a terminal without --yes", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, world } = node;
  const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };
  const typed = (text: string, keys: string) =>
    runAgainst(node.socketPath, text.split(" "), keys, { terminal });
  try {
    for (const name of ["a", "b", "c"])
      await muster(
        "apply -f - --wait",
        `{ name: ${name}, image: web, mounts: [data:/data], place: { on: [node=n2] } }`,
      );
    world.powerOff(world.node(2));
    await waitFor("n2 is dead", async () => /n2 .*dead/.test((await muster("nodes")).out));
    for (const keys of ["n\n", "\n", ""]) {
      const declined = await typed("volume forget a n2", keys);
      expect(declined).toMatchObject({ code: 1, out: "" });
      expect(declined.errors).toMatch(/with an empty volume.*\[y\/N\] .*nothing was changed/s);
    }
    expect(JSON.parse((await muster("inspect a --json")).out).homes).toHaveLength(1);
    const done = { code: 0, out: expect.stringContaining("with an empty volume") };
    expect(await typed("volume forget a n2", "y\n")).toMatchObject(done);
    expect(await typed("volume forget b n2 --yes", "")).toMatchObject({ ...done, errors: "" });
    expect(await muster("volume forget c n2")).toMatchObject({ ...done, errors: "" });
  } finally {
    await node.close();
  }
});

test("the commands suggested by a refused volume forget remove both the private and the shared volume", async () => {
  const node = await createMemoryNode();
  const { muster } = node;
  try {
    const mounts = "[data:/data, { volume: files, target: /files, shared: true }]";
    await muster("apply -f - -n shop --wait", `{ name: db, image: web, mounts: ${mounts} }`);
    const [, next = ""] = (await muster("volume forget shop/db n1")).errors.split("next: ");
    const advised = [...next.matchAll(/muster ([^,&\n]+)/g)].map(([, text = ""]) => text.trim());
    expect(advised).toEqual([
      "stop db --namespace shop --wait",
      "volume rm db/data -n shop",
      "volume rm files -n shop",
    ]);
    for (const text of advised) expect(await muster(text)).toMatchObject({ code: 0 });
    expect((await muster("volume ls --json")).out.trim()).toBe("[]");
  } finally {
    await node.close();
  }
});

test("a private volume keeps its data when it becomes shared, and other deployments can mount it", async () => {
  const node = await createMemoryNode();
  const { muster, directory } = node;
  const manifest = async (name: string, more: string): Promise<string> => {
    const path = join(directory, `${name}.yaml`);
    await Bun.write(path, `name: ${name}\nimage: web\nmounts: [{ volume: data, target: /data${more} }]\n`);
    return path;
  };
  const rows = async (): Promise<readonly string[]> =>
    (await muster("volume ls")).out
      .split("\n")
      .slice(1, -1)
      .map((row) => row.replaceAll(/ {2,}/g, " "));
  try {
    await muster(`apply -f ${await manifest("db", "")} --wait`);
    const [db, backup] = [await manifest("db", ", shared: true"), await manifest("backup", ", shared: true")];
    expect((await muster(`apply -f ${db} -f ${backup} --wait`)).code).toBe(0);
    expect(await rows()).toEqual(["default (shared) data n1 0 B now in use"]);
    expect((await muster("volume rm data")).errors).toContain("is in use by replica 0 of default/");
    await muster("delete --all --yes --wait");
    expect((await muster("volume rm data")).out).toBe("default/data: removed\n");
    expect(await rows()).toEqual([]);
  } finally {
    await node.close();
  }
});

test("a service keeps its private data when the volume becomes shared, even if another service that mounts it is listed first", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, directory } = node;
  try {
    await muster("run web --name zdb -n shop -v data:/data --wait");
    const file = join(directory, "compose.yaml");
    const service =
      "{ image: web, restart: always, healthcheck: { disable: true }, volumes: ['data:/data'] }";
    await Bun.write(file, `name: shop\nservices: { app: ${service}, zdb: ${service} }\nvolumes: { data: }\n`);
    const home = (await muster("volume ls")).out.split("\n")[1]?.split(/ {2,}/)[3];
    expect((await muster(`apply -f ${file} --wait`)).code).toBe(0);
    const rows = (await muster("volume ls")).out.split("\n").map((row) => row.split(/ {2,}/).slice(0, 4));
    expect(rows.slice(1, -1)).toEqual([["shop", "(shared)", "data", home ?? "?"]]);
    const running = node.world.running().map((one) => `${one.deployment} ${one.node.name}`);
    expect(running.toSorted()).toEqual([`shop/app ${home}`, `shop/zdb ${home}`]);
  } finally {
    await node.close();
  }
});
