import { expect, test } from "bun:test";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";

test("ps suggests a move after a placement change, drain suggests --move-data, and both commands move the data", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, directory, world } = node;
  const apply = async (place: string): Promise<void> => {
    const path = join(directory, "db.yaml");
    await Bun.write(path, `name: db\nimage: web\nmounts: [data:/data]\nplace: { on: [${place}] }\n`);
    expect((await muster(`apply -f ${path}`)).code).toBe(0);
  };
  const shows = async (text: string): Promise<void> => {
    await waitFor(`ps shows ${text}`, async () => (await muster("ps")).out.includes(text));
  };
  try {
    await apply("node=n1");
    await shows("1/1");
    expect((await muster("volume move db --to n2")).errors).toContain("n2: without node=n1");
    await apply("node=n2");
    await shows("misplaced: stays on n1, which has its data; run muster volume move db --to n2 -n default");
    const moved = await muster("volume move db --to n2 -n default");
    expect(moved.errors).toContain("db will be down while stopping, copying a final pass and restarting");
    expect(moved.out).toStartWith("default/db/data: moved from n1 to n2; db down for ");
    expect((await muster("volume ls")).out).toMatch(
      /data +n1 .* old copy: moved to n2\n.*data +n2 .* in use\n$/,
    );
    expect((await muster("volume ls")).errors).toContain("muster volume rm --old");
    expect(JSON.parse((await muster("volume ls --json")).out)).toMatchObject([{ node: "n2" }]);
    expect(JSON.parse((await muster("volume ls --old --json")).out)).toMatchObject([
      { node: "n1", movedTo: "n2" },
    ]);
    expect((await muster("volume rm db/data")).errors).toContain("volume rm default/db/data --node n2");
    expect((await muster("volume rm --old db/data")).out).toBe("default/db/data: old copy removed\n");
    expect((await muster("volume rm --old db/data")).errors).toContain(
      "this node has no old copy of volume data",
    );
    expect((await muster("volume move db --to n2")).out).toBe("default/db: the data is already on n2\n");
    expect((await muster("volume move db --from n1")).errors).toContain(
      "nothing to move from n1: default/db has data on n2 only",
    );
    expect((await muster("volume move files --shared")).errors).toContain(
      "namespace default has no shared volume files",
    );
    await apply("node!=n1");
    expect((await muster("volume move db --to=")).errors).toContain("It must be a machine name");
    expect((await muster("node drain n2 --move-data --within 0s")).code).toBe(2);
    expect((await muster("nodes")).out).not.toContain("drain");
    expect((await muster("node drain n2 --move-data --no-wait")).code).toBe(2);
    expect((await muster("node drain n2")).out).toContain(
      "muster node drain n2 --move-data moves their data too",
    );
    expect((await muster("node drain n2 --move-data")).out).toContain("moved from n2 to n3");
    expect(world.running().map((one) => one.node.name)).toEqual(["n3"]);
  } finally {
    await node.close();
  }
});

test("users can move, list and remove data only in their namespaces, and editors cannot move data of deployments with host access", async () => {
  const node = await createMemoryNode({ nodes: 2 });
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  try {
    await node.muster("run web --name db -n bank -v data:/data --wait");
    await node.muster("run web --name db -n shop -v data:/data --wait");
    await node.muster("run web --name host -n shop -v data:/data -v /etc:/host:ro --wait");
    const foreign = JSON.parse((await node.muster("volume move bank/db --json")).out).moves[0];
    await expect(editor.client.beginMove({ namespace: "bank", name: "db" })).rejects.toMatchObject({
      problem: { code: "forbidden" },
    });
    expect((await node.muster("volume ls --old")).out).toContain("bank");
    expect((await editor.muster("volume ls --old")).out).not.toContain("bank");
    await expect(
      editor.client.removeVolume({ namespace: "bank", name: "db" }, "data", { isOld: true }),
    ).rejects.toMatchObject({
      problem: { code: "forbidden" },
    });
    await expect(editor.client.cancelMove(foreign)).rejects.toMatchObject({ problem: { code: "not-found" } });
    expect((await editor.client.moves(foreign.from)).moves).toEqual([]);
    await expect(editor.client.beginMove({ namespace: "shop", name: "host" })).rejects.toMatchObject({
      problem: { code: "forbidden" },
    });
    const operators = JSON.parse((await node.muster("volume move shop/host --json")).out).moves[0];
    await expect(editor.client.cancelMove(operators)).rejects.toMatchObject({
      problem: { code: "forbidden" },
    });
    const own = defined(
      JSON.parse((await editor.muster("volume move shop/db --json")).out).moves[0],
      "a move",
    );
    expect((await editor.client.moves(own.from)).moves.filter(({ id }) => id === own.id)).toMatchObject([
      { namespace: "shop", stage: "moved" },
    ]);
    expect((await editor.muster("events shop/db --story")).out).toContain(
      `to ${own.toName}, requested by ann`,
    );
  } finally {
    await editor.close();
    await node.close();
  }
});

test("a drain moves all movable data, names the rest, and skips a shared volume whose data is on another node", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, directory, world } = node;
  const apply = async (name: string, mount: string, place: string): Promise<void> => {
    const path = join(directory, `${name}.yaml`);
    await Bun.write(path, `name: ${name}\nimage: web\nmounts: [${mount}]\nplace: { ${place} }\n`);
    expect((await muster(`apply -f ${path} --wait`)).code).toBe(0);
  };
  const machines = () =>
    Object.fromEntries(world.running().map((one) => [one.deployment.replace("default/", ""), one.node.name]));
  try {
    const files = "{ volume: files, target: /files, shared: true }";
    await apply("web", files, "on: [node=n2]");
    await muster("stop web");
    world.powerOff(world.node(2));
    await waitFor("n2 is dead", async () => /n2 .*dead/.test((await muster("nodes")).out));
    expect((await muster("volume forget web n2")).code).toBe(0);
    await apply("web", files, "prefer: [node=n3]");
    await muster("scale web 1 --wait");
    await world.startAgent(world.node(2));
    await waitFor("n2 is back", async () => /n2 .*alive/.test((await muster("nodes")).out));
    await apply("bound", "data:/data", "on: [node=n2]");
    await apply("free", "data:/data", "on: [node=n2]");
    await apply("free", "data:/data", "on: [node!=n3]");
    const before = machines();
    const drained = await muster("node drain n2 --move-data");
    expect(drained.code).toBe(1);
    expect(drained.errors).toContain("default/free/data: moved from n2 to n1");
    expect(drained.errors).toContain("n2 is drained, but still has data: default/bound/data cannot move");
    expect(drained.errors).not.toContain("default/files");
    expect(machines()).toEqual({ ...before, free: "n1" });
  } finally {
    await node.close();
  }
});

test("a drain that cannot move a host folder names the steps that turn it into a volume", async () => {
  const node = await createMemoryNode({ nodes: 2 });
  try {
    const manifest = `{ name: db, image: web, mounts: ["${node.directory}:/data"] }`;
    expect(await node.muster("apply -f - --wait", manifest)).toMatchObject({ code: 0 });
    expect(await node.muster("node drain n1 --move-data")).toMatchObject({
      code: 1,
      errors: expect.stringContaining("next: see muster manual reference/volumes for the steps"),
    });
  } finally {
    await node.close();
  }
});
