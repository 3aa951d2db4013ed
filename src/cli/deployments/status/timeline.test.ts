import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";

test("--timeline and --story print incidents as text or JSON, and reject --follow", async () => {
  const node = await createMemoryNode();
  try {
    await node.muster("run web --name web --wait");
    const one = await node.muster("events web --timeline");
    expect(one.out).toMatch(/^\S+Z {2}declared: created with 1 replica of web.*\n( +\+\d+\.\d\d {2}.*\n)+$/);
    expect(await node.muster("events web --story")).toEqual(one);
    expect(one.out).toContain("  replica 0 runs on n1\n");
    expect((await node.muster("events --timeline")).out).toMatch(/^\S+Z {2}default\/web +declared: /);
    for (const name of [" web", ""])
      expect(JSON.parse((await node.muster(`events${name} --timeline --json`)).out)).toMatchObject({
        deployment: "default/web",
        kind: "change",
        lanes: [{ replica: 0 }],
      });
    const refused = await node.muster("events --timeline -f");
    expect([refused.out, refused.errors]).toEqual([
      "",
      expect.stringContaining("cannot be used with --follow"),
    ]);
  } finally {
    await node.close();
  }
});
